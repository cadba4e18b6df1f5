"""The regress suite splits psql scripts, and fails only on internal errors and unexplained differences."""

from argparse import Namespace

import pytest

from .regress_pair import Answer
from .regress_scripts import Statement, statements
from .regress_suite import CORE_FILES, EXPLAINED, ROUTINE_FILES, TYPE_FILES, Verdict, check, judge, read_explained

SCRIPT = r"""-- a comment; with a semicolon
SELECT ';', E'\';', $a$;$$;$a$, "b;" /* ; */;
\set quiet on
CREATE RULE r AS (SELECT 1; SELECT 2);
COPY t FROM stdin;
it's	1
\.
SELECT 3 \gset
"""


def test_a_script_is_split_into_statements():
    assert list(statements(SCRIPT)) == [
        Statement(2, r"""SELECT ';', E'\';', $a$;$$;$a$, "b;" """.rstrip()),
        Statement(4, "CREATE RULE r AS (SELECT 1; SELECT 2)"),
        Statement(5, "COPY t FROM stdin", "it's\t1\n"),
        Statement(8, "SELECT 3"),
    ]


def test_the_digest_ignores_layout():
    assert Statement(1, "SELECT\n  1").digest == Statement(9, "SELECT 1").digest != Statement(1, "SELECT 2").digest


def result(*values, name="a", tag="SELECT"):
    return Answer(tag=tag, names=[name], rows=[[value] for value in values])


@pytest.mark.parametrize(
    ("sql", "expected", "actual", "verdict"),
    [
        ("TABLE t", result("1", "2"), result("2", "1"), Verdict.SAME),
        ("TABLE t ORDER BY a", result("1", "2"), result("2", "1"), Verdict.DIFFERENT),
        ("TABLE t", result("1", "1", "2"), result("1", "2", "2"), Verdict.DIFFERENT),
        ("TABLE t", result(None), result(""), Verdict.DIFFERENT),
        ("TABLE t", result("1"), result("1", name="b"), Verdict.DIFFERENT),
        ("SELECT random()", result("0.1"), result("0.2"), Verdict.SAME),
        ("DELETE FROM t", result(tag="DELETE 1"), result(tag="DELETE 2"), Verdict.DIFFERENT),
        ("TABLE t", result(), Answer("0A000"), Verdict.REFUSED),
        ("TABLE t", Answer("42P01"), result(), Verdict.ACCEPTED),
        ("TABLE t", Answer("42P01"), Answer("42601"), Verdict.BOTH_FAIL),
        ("TABLE t", Answer("42P01"), Answer("XX000"), Verdict.INTERNAL),
    ],
)
def test_verdicts(sql, expected, actual, verdict):
    assert judge(sql, expected, actual) is verdict


def test_each_explanation_has_a_file_a_digest_and_a_cause():
    assert read_explained("# note\n\njoin 0123abcd Two words.\n") == {("join", "0123abcd"): "Two words."}
    for name, digest in read_explained(EXPLAINED.read_text(encoding="utf-8")):
        assert name in CORE_FILES + TYPE_FILES + ROUTINE_FILES
        assert len(bytes.fromhex(digest)) == 4


def test_without_the_files_the_suite_is_skipped_and_says_so(capsys):
    assert check(Namespace(regress=None, suite=None))
    assert "SKIPPED. Set EXDBSQL_REGRESS_SQL" in capsys.readouterr().out
    assert not check(Namespace(regress=None, suite="regress"))
