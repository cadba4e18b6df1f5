"""The types that release 0.4.0 lacks leave its programs their names."""

import re

import frozen
import pytest

import exdbsql
from exdbsql.schema.types.type_names import LATEST_TYPE_NAMES

NAMES = [*sorted(LATEST_TYPE_NAMES), "area", "radius", "soundex", "levenshtein", "xpath"]
PROGRAMS = {
    "table": (
        """CREATE TABLE N (w int); INSERT INTO N VALUES (1); CREATE FUNCTION f_N(b public.N) RETURNS int RETURN b.w;
        CREATE TABLE t_N (b public.N DEFAULT '(2)'::public.N); INSERT INTO t_N DEFAULT VALUES;
        CREATE VIEW v_N AS SELECT f_N(b) + f_N(N) AS n FROM t_N, N;""",
        "SELECT * FROM v_N",
        (3,),
    ),
    "enum": (
        """CREATE TYPE N AS ENUM ('b', 'a'); CREATE TABLE t_N (b public.N DEFAULT 'a'::public.N PRIMARY KEY);
        CREATE FUNCTION f_N(public.N) RETURNS text RETURN $1::text; INSERT INTO t_N DEFAULT VALUES;""",
        "SELECT f_N(b), b > 'b'::N FROM t_N",
        ("a", True),
    ),
    "domain": (
        "CREATE DOMAIN N AS int; CREATE TABLE t_N (b public.N UNIQUE); INSERT INTO t_N VALUES (1);",
        "SELECT b + 1::N FROM t_N",
        (2,),
    ),
    "function": (
        """CREATE FUNCTION N(text) RETURNS text IMMUTABLE RETURN $1 || '!'; CREATE TABLE t_N (b text DEFAULT N('a'));
        CREATE INDEX ON t_N (N(b)); INSERT INTO t_N DEFAULT VALUES; CREATE VIEW v_N AS SELECT N('c') c, b FROM t_N;""",
        "SELECT c, N(b), N('d'::text) FROM v_N",
        ("c!", "a!!", "d!"),
    ),
}


def named(text, name):
    return re.sub(r"(?<![A-Z])N\b", name, text)


def statements(kind, names):
    return "".join(named(PROGRAMS[kind][0], name) for name in names).split(";")[:-1]


def check(folder, kind, names):
    _, query, expected = PROGRAMS[kind]
    with exdbsql.connect(folder) as con:
        assert [con.execute(named(query, name)).fetchone() for name in names] == [expected] * len(names)


@pytest.mark.slow
@pytest.mark.parametrize("kind", PROGRAMS)
def test_the_objects_of_a_user_keep_their_names(kind, tmp_path):
    with exdbsql.connect(tmp_path) as con:
        for statement in statements(kind, NAMES):
            con.execute(re.sub(r"\(('[ac]')\)", r"(\1::text)", statement))
    check(tmp_path, kind, NAMES)


def accepted_names(kind):
    return [name for name in NAMES if kind not in ("enum", "domain") or name not in ("macaddr", "money", "xml")]


STORED = {kind: frozen.Directory(f"later-{kind}", "0.4.0", statements(kind, accepted_names(kind))) for kind in PROGRAMS}


@pytest.mark.slow
@pytest.mark.parametrize("kind", PROGRAMS)
def test_stored_objects_keep_their_names(kind, tmp_path):
    check(STORED[kind].unpack(tmp_path), kind, accepted_names(kind))


@pytest.mark.parametrize("name", ["path", "line", "macaddr8", "cube", "cid"])
def test_a_table_hides_a_type_that_was_missing(con, name):
    con.execute(f"CREATE TABLE {name} (w int)")
    con.execute(f"CREATE FUNCTION f(b {name}) RETURNS int RETURN b.w")
    assert con.execute(f"SELECT f('(2)'::{name})").fetchall() == [(2,)]


@pytest.mark.parametrize("name", ["path", "money", "radius", "cid"])
def test_a_call_with_a_row_means_its_field(con, name):
    assert con.execute(f"SELECT {name}(t) FROM (VALUES (1)) t ({name})").fetchall() == [(1,)]


@pytest.mark.parametrize("sql", ["SELECT NULL::cid", "CREATE TABLE t (a gtsvector[])", "SELECT tsm_handler('a')"])
def test_an_internal_type_has_no_values(con, sql):
    with pytest.raises(exdbsql.NotSupportedError, match=r"the type (cid|gtsvector|tsm_handler) "):
        con.execute(sql)
