"""The private-use subtags of a nondeterministic collation."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        for name, locale in (("pad", "und-u-ks-level1-x-like-pad"), ("exact", "und-u-ks-level2-x-like")):
            connection.execute(f"CREATE COLLATION {name} (provider = icu, locale = '{locale}', deterministic = false)")
        yield connection


@pytest.mark.parametrize(
    ("condition", "pad", "exact"),
    [
        ("'Zoë ' {} = 'zoe'", True, False),
        ("'Zoe ' {} = 'zoe'", True, False),
        ("' a' {} = 'a'", False, False),
        ("'Zoë' {} LIKE 'ZOE'", True, False),
        ("'Zoë' {} ILIKE '_OË%'", True, True),
        ("'Zoë' {} NOT LIKE '%O%'", False, False),
        ("'a ' {} LIKE 'a'", False, False),
        ("'ß' {} LIKE 'ss'", False, False),
        ("'5%' {} LIKE '5\\%'", True, True),
        ("'55' {} LIKE '5!%' ESCAPE '!'", False, False),
        ("'5\\' {} LIKE '5\\' ESCAPE ''", True, True),
        ("'5%' {} LIKE '5\N{FULLWIDTH PERCENT SIGN}'", True, True),
        ("'55' {} LIKE '5\N{FULLWIDTH PERCENT SIGN}'", False, False),
        ("NULL::text {} LIKE 'a'", None, None),
    ],
)
def test_comparisons(con, condition, pad, exact):
    values = ", ".join(condition.format(f"COLLATE {name}") for name in ("pad", "exact"))
    assert con.execute(f"SELECT {values}").fetchall() == [(pad, exact)]


def test_keys_and_groups_ignore_trailing_spaces_and_values_keep_them(con):
    con.execute("CREATE TABLE t (k text COLLATE pad PRIMARY KEY, v text COLLATE pad CHECK (v LIKE 'x%'))")
    con.execute("INSERT INTO t VALUES ('É ', 'X '), ('e', 'x'), ('f', 'X ') ON CONFLICT (k) DO NOTHING")
    con.execute("INSERT INTO t VALUES ('g', 'x')")
    assert con.execute("SELECT k FROM t WHERE k = 'e' AND k LIKE 'e%'").fetchall() == [("É ",)]
    assert con.execute("SELECT count(*) FROM t GROUP BY v").fetchall() == [(3,)]
    with pytest.raises(exdbsql.DataError, match="must not end with escape"):
        con.execute("SELECT k LIKE 'e\\' FROM t").fetchall()
