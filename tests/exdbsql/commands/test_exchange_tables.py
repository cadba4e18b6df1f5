"""The conditions of exchanges and evictions select the same rows as a query, without a session."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import pytest

import exdbsql
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.commands.syntax.control import parse_control

SETUP = (
    "CREATE SCHEMA app",
    "SET search_path = app",
    "CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')",
    "CREATE DOMAIN positive AS integer CHECK (VALUE > 0)",
    "CREATE FUNCTION twice(n integer) RETURNS integer IMMUTABLE LANGUAGE sql AS 'SELECT 2 * n'",
    """CREATE DISTRIBUTED TABLE r (spare integer, id integer, site positive, name text, m mood, at timestamptz,
       day date, n numeric, f real, c char(3), tags text[], doc jsonb, u uuid, b bytea, PRIMARY KEY (site, id))""",
    r"""INSERT INTO r VALUES
       (0, 1, 3, 'it''s\', 'sad', '2020-02-01 00:00Z', '2020-02-01', 1.5, 0.1, 'a', '{a,b}', '{"k": 1}',
        '00000000-0000-0000-0000-000000000001', '\x00'),
       (0, 2, 4, 'Two', 'glad', '2999-01-02 00:00Z', '2020-01-02', 2, 2, 'bb', '{c}', '{}', NULL, '')""",
    "INSERT INTO r (id, site) VALUES (3, 5)",
    "SET DateStyle = 'German'",
    "SET TimeZone = 'Asia/Tokyo'",
)


def opened():
    with exdbsql.connect() as con:
        con.autocommit = True
        for statement in SETUP:
            con.execute(statement)
        yield con.session


session = pytest.fixture(opened, scope="module", name="session")
own_session = pytest.fixture(opened, name="own_session")


def tables(session, condition, *parameters):
    statement = parse_control(f"GATHER r WHERE {condition} FROM 1")
    return ExchangeTables(session, statement.tables, statement.where.texts(parameters))


def stored(session, condition, *parameters):
    (text,) = tables(session, condition, *parameters).filters().values()
    return text


def store_of(session):
    return session.engine.table(session.names.relation(("r",)))


def compiled(session, text):
    return session.engine.exchange.compile_filter(store_of(session), text)


def matching(session, matches):
    return sorted((key[1],) for key, row in store_of(session).rows_at().items() if matches(row))


@pytest.mark.sampled
@pytest.mark.parametrize(
    "case",
    [
        "r.site = 3",
        "site > twice(2) - 1 AND NOT id IN (3, -1) OR false",
        r"name = 'it''s\'",
        "name <> current_user",
        "name NOT ILIKE 't!%%' ESCAPE '!' AND name SIMILAR TO 'T%' AND name ~ ANY (ARRAY['w'])",
        "name < 'a' COLLATE \"C\"",
        "name IS DISTINCT FROM 'Two'",
        "(n > 1.5) IS NOT TRUE AND name IS NOT JSON OBJECT",
        "position('w' IN name) = 2 AND substring(name FROM 2 FOR 1) = trim(' w') AND left(name, 1) = 'T'",
        "overlay(name PLACING 'x' FROM 1) = 'xwo' AND trim(LEADING 'T' FROM name) IS NFC NORMALIZED",
        "normalize(name, NFD) = 'Two' AND substring(name FOR 1) = 'T' AND substring(name FROM 'w.') = 'wo'",
        "coalesce(nullif(n, 2), greatest(id, 0)) BETWEEN SYMMETRIC 3 AND 2",
        "CASE m WHEN 'sad' THEN true ELSE id::text = '3' END",
        "m > 'ok'",
        "m IN ('sad', 'ok')",
        "m = ANY ('{glad,NULL}') OR m = ANY ('{}')",
        "at = '1.2.2020 09:00'",
        "at IN ('1.2.2020 09:00', '2.2.2020')",
        "at <@ '[1.2.2020 09:00, 1.2.2020 10:00)'::tstzrange",
        "at < now() - interval '1' day",
        "at > 'today'",
        "at > current_date",
        "at BETWEEN timestamp '2020-02-01 08:00' AND '1.2.2020 10:00'",
        "coalesce(at, '1.2.2020 09:00') = ANY ('{1.2.2020 09:00}')",
        "'1.2.2020 09:00' IN (at, NULL) AND CASE at WHEN '1.2.2020 09:00' THEN true END",
        "at = timestamp '2020-02-01 09:00'",
        "(day, id) = ('1.2.2020', 1)",
        "(day, day) OVERLAPS (date '2020-01-15', date '2020-03-01')",
        "extract(month FROM day) = 2 AND extract(hour FROM at AT TIME ZONE 'UTC') = 0",
        "day + make_interval(days => id) = '2.2.2020'",
        "f = 0.1::real AND c = 'a'::char(2)",
        "tags[1] = 'a' AND tags[2:] = ARRAY['b']",
        "doc ? 'k' AND doc @> '{\"k\": 1}' AND doc ->> 'k' = '1'",
        "id::bit(2) = B'01'",
        "to_tsvector('english', name) @@ to_tsquery('two')",
        ("site = ? AND name = ? AND m = ?", 3, "it's\\", "sad"),
        ("id < $2 OR id = $1", None, 1.5),
        ("n = ? AND u = ? AND b = ? AND doc = ?", Decimal("1.50"), UUID(int=1), b"\0", {"k": 1}),
        ("id = ANY (?) AND m = ANY (?)", [1, 2], ["glad"]),
        ("at < now() - ? AND at = ?", timedelta(1), datetime(2020, 2, 1, tzinfo=UTC)),
    ],
    ids=str,
)
def test_a_condition_selects_what_a_query_does(session, case):
    condition, *parameters = [case] if isinstance(case, str) else case
    expected = list(session.run(f"SELECT id FROM r WHERE {condition} ORDER BY id", parameters)[1])
    assert 0 < len(expected) < 3
    assert matching(session, compiled(session, stored(session, condition, *parameters)).matches) == expected
    assert matching(session, *tables(session, condition, *parameters).predicates().values()) == expected


@pytest.mark.parametrize("condition", ["extract(hour FROM at) = 9 AND id = 1", "age(at) > '0'", "m::text = 'sad'"])
def test_only_an_eviction_may_apply_stable_functions_to_columns(session, condition):
    assert matching(session, *tables(session, condition).predicates().values()) == [(1,)]
    with pytest.raises(exdbsql.NotSupportedError):
        stored(session, condition)


@pytest.mark.parametrize(
    ("condition", "message"),
    [
        ("id > random()", "volatile function random"),
        ("twice(id) = 2", "user-defined function twice"),
        ("id IN (SELECT 1)", "a subquery"),
        ("id::positive = 1", "user-defined type positive"),
        ("current_setting(name) = ''", "function current_setting"),
        ("r IS NULL", "a whole row"),
        ("max(id) = 1", "aggregate functions are not allowed"),
        ("id", "must be type boolean"),
        ("sight = 1", '"sight" does not exist'),
        ("id = 'x'", "invalid input syntax"),
        ("id = 1, r WHERE id = 2", "redundant WHERE"),
        ("id = 1, s, t WHERE id = 2", 'only to table "t"'),
    ],
)
@pytest.mark.parametrize("use", [ExchangeTables.filters, ExchangeTables.predicates])
def test_other_conditions_are_refused(session, use, condition, message):
    with pytest.raises(exdbsql.DatabaseError, match=message):
        use(tables(session, condition))


@pytest.mark.parametrize(
    "condition", ["random() < 1", '"5" < now()', '"99" = 1', "id = 1", "true FROM r", "$1", "EXISTS (TABLE r)", "1", ""]
)
def test_a_text_from_another_node_is_checked_again(session, condition):
    revision = stored(session, "true").split()[0]
    for text in (f"{revision} {condition}", f"{revision} {condition}", "0 TRUE"):
        with pytest.raises((exdbsql.ProgrammingError, exdbsql.NotSupportedError)):
            compiled(session, text)


def test_a_filter_on_key_columns_can_test_keys(session):
    matches_key = compiled(session, stored(session, "site = 3 AND id < 3")).matches_key
    assert [matches_key(key) for key in [(3, 1), (1, 3)]] == [True, False]
    assert compiled(session, stored(session, "site = 3 AND n > 0")).matches_key is None


def test_the_text_survives_renames_but_not_its_column(own_session):
    session = own_session
    text = stored(session, "site = 4 AND m = 'glad' AND day = '2.1.2020'")
    assert text.partition(" ")[2] == """(("2" = 4) AND ("4" = "4:2") AND ("6" = CAST('2020-01-02' AS date)))"""
    for statement in (
        "RESET DateStyle",
        "ALTER TABLE r DROP spare",
        "ALTER TABLE r RENAME site TO place",
        "ALTER TYPE mood RENAME VALUE 'glad' TO 'happy'",
        "ALTER TYPE mood ADD VALUE 'glad' BEFORE 'sad'",
        "ALTER TYPE mood RENAME TO temper",
    ):
        session.run(statement)
        assert matching(session, compiled(session, text).matches) == [(2,)]
    assert stored(session, "(PLACE=?) and m = 'happy' and day = date 'Jan 2 2020'", 4) == text
    session.run("ALTER TABLE r DROP day, ADD day date")
    with pytest.raises(exdbsql.ProgrammingError, match="another definition"):
        compiled(session, text)
