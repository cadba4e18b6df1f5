"""Every access path gives the rows of a full scan, in the order that its index promises."""

import random

import pytest
from long_runs import soak_after

import exdbsql
from exdbsql.engine.query.rules.access import access_paths, index_paths
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.runtime.patterns import regex_start
from exdbsql.engine.query.runtime.regular_expressions import regexp_like

TIMES = [f"2021-{day} {time}" for day in ("03-14", "11-07") for time in ("00:00", "01:30", "02:30", "03:15")]
TIMES += ["infinity", "-infinity"]
COLUMNS = {
    "a": ("integer", range(4)),
    "b": ("bigint", range(4)),
    "n": ("numeric", ["1", "1.5", "2", "'NaN'::numeric"]),
    "f": ("float8", ["1", "1.5", "'NaN'::float8"]),
    "o": ("boolean", ["true", "false"]),
    "v": ("varchar(5)", ["''", "'a'", "'ab'", "'a%'", "'b'"]),
    "c": ("char(3)", ["'a'", "'ab'", "'a '::text", "'abc'"]),
    "e": ("mood", ["'sad'", "'ok'", "'glad'"]),
    "t": ("timestamp", [f"timestamp '{time}'" for time in TIMES]),
    "d": ("date", ["date '2021-03-14'", "date '2021-03-15'", "date '2021-11-07'", "date 'infinity'"]),
}
MOMENTS = [f"timestamptz '{time}'" for time in (*TIMES, "2021-11-07 05:45+00", "2021-03-14 07:20+00")]
OTHER_VALUES = {"a": ["1.5", "2.0"], "t": MOMENTS, "d": MOMENTS + COLUMNS["t"][1]}
SPECIAL = {
    "a": ["a::numeric > 1.5", "a::bigint = 2", "a = (SELECT 1)", "a IN (SELECT b FROM plain WHERE id < 3)"],
    "o": ["o", "NOT o", "o IS TRUE", "o IS NOT TRUE", "o IS FALSE", "o IS NOT FALSE", "o <> true"],
    "v": [
        *("v LIKE 'a%'", "v::text LIKE '%b'", "v LIKE 'a!%' ESCAPE '!'", "v ~ '^ab?'", "v ~ '^a|b'", "v ^@ 'a'"),
        *("v SIMILAR TO 'a%'", "v SIMILAR TO 'ab|b'", "v ~>=~ 'ab'", "v LIKE ANY (ARRAY['a%', 'ab%', NULL])"),
    ],
}
OPERATORS = ["<", "<=", "=", "=", ">", ">="]
DIRECTIONS = {"": "DESC", "DESC": "", "NULLS FIRST": "DESC NULLS LAST", "DESC NULLS LAST": "NULLS FIRST"}


class Generator(random.Random):
    def stored(self, name):
        return f"NULL::{COLUMNS[name][0]}" if self.random() < 0.12 else str(self.choice(COLUMNS[name][1]))

    def value(self, name):
        return self.choice(OTHER_VALUES[name]) if name in OTHER_VALUES and self.random() < 0.4 else self.stored(name)

    def row(self, names):
        return f"({', '.join(map(self.value, names))})"

    def predicate(self, name):
        return self.choice(
            [
                f"{name} {self.choice([*OPERATORS, '<>'])} {self.stored(name)}",
                f"{name} {self.choice(['IN', 'NOT IN'])} ({self.stored(name)}, {self.stored(name)})",
                f"{name} IS {self.choice(['NULL', 'NOT NULL'])}",
            ]
        )

    def condition(self, names, depth=2):
        if depth and self.random() < 0.6:
            parts = [self.condition(names, depth - 1) for _ in range(self.randint(2, 3))]
            return f"({self.choice([' AND ', ' OR ']).join(parts)})"
        name, op, some = self.choice(names), self.choice(OPERATORS), names[self.randrange(2) :][: self.randint(2, 3)]
        row = f"({', '.join(some)})"
        return self.choice(
            [
                *[f"{name} {op} {self.value(name)}", self.predicate(name), f"{row} {op} {self.row(some)}"] * 3,
                f"NOT ({self.predicate(name)})",
                f"{name} IN {self.row([name] * 3)}",
                f"{name} IS NOT DISTINCT FROM {self.value(name)}",
                f"{name} = ANY (ARRAY(SELECT {name} FROM plain WHERE id < 2))",
                f"{row} IN ({self.row(some)}, {self.row(some)})",
                f"{row} IN (SELECT {row[1:-1]} FROM plain WHERE id < 5)",
                f"({' OR '.join(f'{row} = {self.row(some)}' for _ in range(8))})",
                f"id {op} {self.randrange(90)}",
                *SPECIAL.get(name, ()),
            ]
        )


def compare(seed, monkeypatch, queries):
    made = Generator(seed)
    monkeypatch.setattr(unit_costs, "ROW", 1000.0)
    monkeypatch.setattr(index_paths, "SOME_ROWS", 50)
    monkeypatch.setattr(access_paths, "_rank", lambda path: made.random())
    names = made.sample(sorted(COLUMNS), 3)
    key = [(name, made.choice(["", *DIRECTIONS])) for name in names] + [("id", "")]
    orders = [", ".join(f"{name} {turn(way)}" for name, way in key) for turn in (str, DIRECTIONS.get)]
    columns = ", ".join(f"{name} {kind}" for name, (kind, _) in COLUMNS.items())
    rows = ", ".join(f"({i}, {', '.join(map(made.stored, COLUMNS))})" for i in range(90))
    with exdbsql.connect() as con:
        con.execute("SET timezone = 'America/New_York'")
        con.execute("CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')")
        for table in ("indexed", "plain"):
            con.execute(
                f"CREATE TABLE {table} (id integer {'PRIMARY KEY' * (table != 'plain') * (seed % 2)}, {columns})"
            )
            con.execute(f"INSERT INTO {table} VALUES {rows}")
        for index in (orders[0], " ".join(key[made.randrange(3)]), f"{names[1]}, {names[2]} DESC"):
            con.execute(f"CREATE INDEX ON indexed ({index})")
        for name in names:
            con.execute(f"CREATE INDEX ON indexed ({made.choice(names)}) WHERE {made.predicate(name)}")
        con.commit()
        if seed % 3 == 0:
            con.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        for number in range(queries):
            where, name = made.condition(names), made.choice(names)
            joined = f"x.{name} {made.choice([*OPERATORS, 'IS NOT DISTINCT FROM'])} y.w {made.choice(['OR', 'AND'])}"
            forms = [
                f"SELECT id FROM @@ WHERE {where}",
                f"SELECT count(*), min({name}::text) FROM @@ WHERE {where}",
                f"SELECT count(*) FROM @@ WHERE {where}",
                *(f"SELECT id FROM @@ WHERE {where} ORDER BY {order} LIMIT 25" for order in orders),
                f"SELECT coalesce(id, -1) FROM (SELECT {name} w FROM plain WHERE id < 2) y LEFT JOIN @@ x ON {joined} {where}",
                f"UPDATE @@ SET {name} = {made.stored(name)} WHERE {where} AND id % 7 = 6 RETURNING id",
            ]
            sql = made.choice(forms if 2 * number > queries else forms[:-1])
            found, wanted = (con.execute(sql.replace("@@", table)).fetchall() for table in ("indexed", "plain"))
            assert found == wanted if "ORDER" in sql else sorted(found) == sorted(wanted), sql


@pytest.mark.slow
@pytest.mark.parametrize("seed", soak_after(3, range(9)))
def test_paths_find_the_rows_of_a_full_scan(seed, monkeypatch):
    compare(seed, monkeypatch, 50)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(9, 45))
def test_many_seeds(seed, monkeypatch):
    compare(seed, monkeypatch, 100)


@pytest.mark.parametrize(
    ("pattern", "start"),
    [
        ("^abc", "abc"),
        ("^abc*", "ab"),
        (r"^a\.b\d", "a.b"),
        ("^(ab.*)$", "ab"),
        ("^a(b|c)", "a"),
        ("^a|b", ""),
        ("a", ""),
    ],
)
def test_the_start_of_a_regular_expression(pattern, start):
    assert regex_start(pattern) == start


def test_every_match_has_the_start_of_its_expression():
    made = random.Random(0)
    pieces = [*"aaab()|?*+$.", "(?:", "{0}", "[(]", "[])]", r"\(", "(?#x)"]
    for _ in range(2000):
        pattern = "^" + "".join(made.choices(pieces, k=made.randint(1, 6)))
        try:
            start = regex_start(pattern)
        except exdbsql.Error:
            continue
        assert all(text.startswith(start) for text in ("", "a", "b", "ab", "ba", "a(") if regexp_like(text, pattern))
