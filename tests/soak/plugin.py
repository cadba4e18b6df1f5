"""A pytest plugin that selects the tests of a turn, and appends its events to a file."""

import json
import os
from pathlib import Path

import pytest

# A pytest that a test starts must not load this plugin.
del os.environ["PYTEST_PLUGINS"]
FOLDER = Path(os.environ.pop("EXDBSQL_SOAK_FOLDER"))
_reports = []


def _tell(what, test="", detail=""):
    with (FOLDER / "events").open("a", encoding="utf-8") as events:
        print(json.dumps([what, test, detail]), file=events)


@pytest.hookimpl(trylast=True)  # after -m has selected
def pytest_collection_modifyitems(items):
    _tell("listed", detail=[item.nodeid for item in items])
    only, without = json.loads((FOLDER / "selection").read_text(encoding="utf-8"))
    without = set(without)
    items[:] = [item for item in items if item.nodeid not in without and only in ("", item.nodeid)]


def pytest_runtest_logstart(nodeid):
    _reports.clear()
    _tell("started", nodeid)


def pytest_runtest_logreport(report):
    """A failure is told at once, because the turn may end during the teardown."""
    if report.failed and not any(earlier.failed for earlier in _reports):
        _tell("failed", report.nodeid, "\n".join([report.longreprtext, *(text for _, text in report.sections)]))
    _reports.append(report)


def pytest_runtest_logfinish(nodeid):
    if any(report.failed for report in _reports):
        return
    if reasons := [report.longrepr[2] for report in _reports if report.skipped and not hasattr(report, "wasxfail")]:
        _tell("skipped", nodeid, reasons[0].removeprefix("Skipped: "))
    else:
        _tell("passed", nodeid)


def pytest_sessionfinish(exitstatus):
    if exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
        _tell("finished")
