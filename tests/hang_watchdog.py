"""Ends a test process that hangs beyond the reach of pytest-timeout.

pytest-timeout interrupts a test once, and stops its timer when the test fails. A `finally` block or a teardown can then
wait forever. The watchdog prints all stacks and exits. pytest-xdist reports the test and replaces the worker.
"""

import faulthandler
import os
import sys

import pytest


class Watchdog:
    """A pytest plugin. It allows a test, and then its teardown, twice the test's timeout."""

    def __init__(self):
        self._stderr = os.dup(sys.__stderr__.fileno())  # pytest redirects the original during a test
        self._limit_s = None

    @pytest.hookimpl(tryfirst=True, optionalhook=True)
    def pytest_timeout_set_timer(self, item, settings):
        if not item.config.getoption("usepdb"):
            self._limit_s = 2 * settings.timeout
            self._arm()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self):
        """pytest cancels faulthandler's timer after a failure."""
        self._arm()

    def pytest_runtest_logfinish(self):
        self._limit_s = None
        faulthandler.cancel_dump_traceback_later()

    def pytest_enter_pdb(self):
        self._limit_s = None

    def _arm(self):
        if self._limit_s is not None:
            faulthandler.dump_traceback_later(self._limit_s, file=self._stderr, exit=True)
