"""The thread switch interval during a server's garbage collections."""

import sys

import pytest

from exdbsql.schema.threads.switch_interval import SwitchInterval


def test_a_lowered_interval_returns_after_the_last_suspension():
    interval, of_host = SwitchInterval(), sys.getswitchinterval()
    interval.lower("node", 0.0001)
    try:
        with interval.suspended():
            with interval.suspended():
                pass
            assert sys.getswitchinterval() == of_host
        assert sys.getswitchinterval() == pytest.approx(0.0001)
    finally:
        interval.restore("node")
    assert sys.getswitchinterval() == of_host
