"""A pytest plugin that selects the tests of a suite and records their outcomes."""

import json
import os
import traceback

import pytest


def name_of(item):
    """Return `module.Class.test`, without the server version that SQLAlchemy appends to the class name."""
    module = next(base.__module__ for base in item.cls.__mro__ if ".test_" in base.__module__)
    return f"{module.rpartition('.test_')[2]}.{item.cls.__name__.partition('_postgresql')[0]}.{item.name}"


def pytest_addoption(parser):
    parser.addoption("--only", action="append", default=[], help="run the tests whose names have this prefix")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if prefixes := tuple(config.option.only):
        items[:] = [item for item in items if name_of(item).startswith(prefixes)]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if report.failed:
        write(name_of(item), describe(call.excinfo.value))
    elif report.skipped or call.when == "call":
        write(name_of(item), {"status": report.outcome})
    return report


def sqlstate_of(error):
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or ""


def describe(error):
    """Return the outcome for an exception. The earliest database error in its chain counts as the cause."""
    cause = link = error
    while link is not None:
        if sqlstate_of(link):
            cause = link
        link = link.__cause__ or link.__context__
    return {
        "status": "failed" if isinstance(error, AssertionError) else "error",
        "sqlstate": sqlstate_of(cause),
        "message": f"{type(cause).__name__}: {cause}".splitlines()[0],
        "detail": "".join(traceback.format_exception(error)),
    }


def write(name, outcome):
    with open(os.environ["CONFORMANCE_RESULTS"], "a", encoding="utf-8") as results:
        print(json.dumps({"test": name} | outcome), file=results)
