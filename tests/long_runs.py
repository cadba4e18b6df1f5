"""Leaves surplus seeds and parameters to `make soak`."""

import pytest


def soak(*values):
    """One set of parameters that only `make soak` runs."""
    return pytest.param(*values, marks=pytest.mark.soak)


def soak_after(count, values):
    """The values of one parameter, of which CI runs the first `count`."""
    return [value if at < count else soak(value) for at, value in enumerate(values)]
