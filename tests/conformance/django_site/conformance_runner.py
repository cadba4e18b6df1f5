"""A Django test runner that records the outcome of each test that may use a database."""

import faulthandler
import json
import os
import traceback
import unittest
from unittest import mock

from django.contrib.postgres.operations import BloomExtension
from django.db.backends.base.schema import BaseDatabaseSchemaEditor
from django.test import SimpleTestCase
from django.test.runner import DiscoverRunner
from django.test.utils import iter_test_cases

TEST_TIMEOUT_S = 120


def describe(error):
    """Return the outcome for an exception. The earliest database error in its chain counts as the cause."""
    cause = link = error
    while link is not None:
        if getattr(link, "sqlstate", None):
            cause = link
        link = link.__cause__ or link.__context__
    return {
        "status": "failed" if isinstance(error, AssertionError) else "error",
        "sqlstate": getattr(cause, "sqlstate", None) or "",
        "message": f"{type(cause).__name__}: {cause}".splitlines()[0],
        "detail": "".join(traceback.format_exception(error)),
    }


def write(name, outcome):
    with open(os.environ["CONFORMANCE_RESULTS"], "a", encoding="utf-8") as results:
        print(json.dumps({"test": name} | outcome), file=results)


class Result(unittest.TextTestResult):
    outcome = None
    running = False

    def startTest(self, test):
        super().startTest(test)
        self.outcome, self.running = None, True
        faulthandler.dump_traceback_later(TEST_TIMEOUT_S, exit=True, file=2)

    def stopTest(self, test):
        super().stopTest(test)
        self.running = False
        write(test.id(), self.outcome or {"status": "skipped"})

    def addSuccess(self, test):
        super().addSuccess(test)
        self.outcome = {"status": "passed"}

    def addError(self, test, err):
        super().addError(test, err)
        if not isinstance(test, unittest.TestCase):  # The ID has the form "setUpClass (module.Class)".
            write(test.id().partition("(")[2].rstrip(")"), describe(err[1]))
        elif self.running:
            self.outcome = self.outcome or describe(err[1])
        else:  # Django loads fixtures before startTest and flushes the tables after stopTest.
            write(test.id(), describe(err[1]))

    def addFailure(self, test, err):
        super().addFailure(test, err)
        self.outcome = self.outcome or describe(err[1])

    def addSubTest(self, test, subtest, err):
        super().addSubTest(test, subtest, err)
        if err is not None:
            self.outcome = self.outcome or describe(err[1])


class Runner(DiscoverRunner):
    def get_resultclass(self):
        return Result

    def setup_databases(self, **kwargs):
        """Omit the extension bloom if the server lacks it. Otherwise no test of postgres_tests could start."""
        install = BloomExtension.database_forwards

        def install_if_available(operation, label, editor, *states):
            with editor.connection.cursor() as cursor:
                cursor.execute("SELECT 1 FROM pg_available_extensions WHERE name = 'bloom'")
                if cursor.rowcount:
                    install(operation, label, editor, *states)

        with mock.patch.object(BloomExtension, "database_forwards", install_if_available):
            return super().setup_databases(**kwargs)

    def run_suite(self, suite, **kwargs):
        """Django leaves its transaction open if a deferred statement fails. All later tests would then fail too."""
        leave = BaseDatabaseSchemaEditor.__exit__

        def leave_or_roll_back(editor, *problem):
            try:
                leave(editor, *problem)
            except Exception as error:
                if editor.atomic_migration and editor.atomic in editor.connection.atomic_blocks:
                    editor.atomic.__exit__(type(error), error, error.__traceback__)
                raise

        with mock.patch.object(BaseDatabaseSchemaEditor, "__exit__", leave_or_roll_back):
            return super().run_suite(suite, **kwargs)

    def build_suite(self, *args, **kwargs):
        """Omit the tests for which Django forbids queries, because they would inflate the pass rate."""
        tests = iter_test_cases(super().build_suite(*args, **kwargs))
        return self.test_suite(test for test in tests if not isinstance(test, SimpleTestCase) or test.databases)
