"""Calls of every registered function, operator, cast and aggregate with arguments at the edges of their types.

``python tests/differential/edge_calls.py COUNT [NAME ...]`` runs up to COUNT calls of each signature, and prints the
internal errors. With EXDBSQL_POSTGRESQL, it also prints the answers that differ from PostgreSQL's.
"""

import itertools
import math
import os
import random
import sys
from collections import Counter
from collections.abc import Iterator, Sequence

import psycopg

import exdbsql
from exdbsql.engine.query.binder.functions.calls import FORMS
from exdbsql.engine.query.functions.aggregates import BITS, REGRESSIONS
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import Function, Kind, Poly

SPECIAL = ["NaN", "Infinity", "-Infinity"]
MOMENTS = ["2024-02-29 13:14:15.678", "0001-01-01", "9999-12-31 23:59:59.999999", "infinity", "-infinity"]
DOCUMENTS = [
    *("null", "1", '"a"', "true", "[]", "{}", ' [1, [2.50, null], "a"] ', '{"a": {"b": [1]}, "a": null, "": 1}'),
    *('{"a": [1, {"b": 1e400}]}', '["\\ud83d\\ude00"]'),
]
ARRAYS = ["{}", "{1}", "{NULL}", "{0,1}", "{2,NULL,-1}", "{{1,2},{3,4}}", "{{{1},{2}}}"]
EDGES = {
    "boolean": ["true", "false"],
    "smallint": ["0", "1", "-1", "32767", "-32768"],
    "integer": ["0", "1", "-1", "2", "13", "2147483647", "-2147483648"],
    "bigint": ["0", "1", "-1", "9223372036854775807", "-9223372036854775808"],
    "numeric": ["0", "1", "-1", "0.5", "-2.50", "1e400", "-1e-400", *SPECIAL],
    "real": ["0", "-0", "1", "-2.5", "3.4e38", "1e-45", *SPECIAL],
    "double precision": ["0", "-0", "1", "-1", "0.5", "-2.5", "1.7e308", "-1.7e308", "5e-324", *SPECIAL],
    "text": [
        *(
            "",
            " ",
            "a",
            "1",
            "-1",
            "+-1",
            "²",
            "é😀",
            "\\",
            "%",
            "(",
            "(a)|b*",
            '"',
            "g",
            "$",
            "$.a[*]",
            "a.b",
            "9" * 30,
        ),
        *("hex", "utf8", "day", "week", "epoch", "century", "Asia/Tokyo", "-14", "YYYY-MM-DD", "S999D99", "%*s"),
    ],
    "bytea": ["", "a", "\\x00", "\\xff00fe"],
    "date": ["2024-02-29", "0001-01-01", "9999-12-31", "infinity", "-infinity"],
    "time without time zone": ["00:00", "13:14:15.678", "23:59:59.999999"],
    "timestamp without time zone": MOMENTS,
    "timestamp with time zone": MOMENTS,
    "interval": [
        *("0", "1 day", "-1 mon 2 days -03:04:05.6", "1 us", "178956970 years", "-2147483648 days"),
        *("2562047788 hours", "-2562047788 hours"),
    ],
    "json": [*DOCUMENTS, '"\\ud800"', '{"\\u0000": "\\u0000"}', "1e1000000"],
    "jsonb": DOCUMENTS,
    "inet": ["0.0.0.0/0", "255.255.255.255", "10.1.2.3/8", "::", "ffff::1/16"],
    "cidr": ["0.0.0.0/0", "10.0.0.0/8", "::/128"],
    "uuid": ["00000000-0000-0000-0000-000000000000"],
    "integer[]": [*ARRAYS, "{2147483647,2147483647}", "{1,1,1,1,1,1,1}"],
    "numeric[]": [*ARRAYS, "{1,NaN,Infinity}"],
    "text[]": [*ARRAYS, "{a,b}", "{a,-1}", '{""}', "{+-1}", "{²}", f"{{{'9' * 30}}}"],
}
ELEMENTS = ("integer", "numeric", "text")
SLOW = ("generate_series", "pg_sleep", "pg_advisory", "pg_terminate", "pg_cancel", "repeat", "lpad", "rpad", "extract")
"""Prefixes of the functions that wait, end the session, fill the memory for a large argument, or have no plain call."""
NUMBERS = ("smallint", "integer", "bigint", "numeric", "real", "double precision")
AGGREGATES = (
    *("sum", "avg", "min", "max", "var_pop", "var_samp", "stddev_pop", "stddev_samp", "array_agg", "json_agg"),
    *("jsonb_agg", *BITS),
)


def literals(kind: Kind | str, element: str = "integer") -> list[str]:
    if kind is Poly.ANY:
        return [literal for name in EDGES for literal in literals(name)]
    name = {Poly.ARRAY: f"{element}[]", Poly.ELEMENT: element}.get(kind) or getattr(kind, "name", kind)
    return [f"NULL::{name}", *(f"'{text}'::{name}" for text in EDGES.get(name, ()))]


def forms_of(function: Function) -> Iterator[tuple[str, list[list[str]]]]:
    """Yield a statement with a place for each argument, and the candidates for each place."""
    kinds = function.args + function.args[-1:] * function.variadic
    places = ", ".join(["{}"] * len(kinds))
    if not function.name[-1].isalnum():
        form = f"SELECT ({'{} ' * (len(kinds) - 1)}{function.name} {{}})::text"
    elif function.name == "overlaps":
        form = "SELECT (({}, {}) OVERLAPS ({}, {}))::text"
    elif function.rows:
        form = f"SELECT c::text FROM {function.name}({places}) AS f(c)"
    elif getattr(function.result, "is_numeric", False):  # a NaN must keep its place in the order
        form = f"SELECT r::text, r <= r FROM (SELECT {function.name}({places}) AS r) AS f"
    else:
        form = f"SELECT pg_catalog.{function.name}({places})::text"
    for element in ELEMENTS if {Poly.ARRAY, Poly.ELEMENT} & set(kinds) else ELEMENTS[:1]:
        yield form, [literals(kind, element) for kind in kinds]


def signatures() -> Iterator[tuple[str, str, list[list[str]]]]:
    """Yield the name, the statement and the candidates of each signature."""
    for name, overloads in (REGISTRY.functions | REGISTRY.operators).items():
        if not name.startswith(SLOW):
            for function in overloads:
                yield from ((name, *form) for form in forms_of(function))
    for name in NUMBERS:
        for operator in "+-*/%^":
            yield operator, f"SELECT r::text, r <= r FROM (SELECT {{}} {operator} {{}} AS r) AS f", [literals(name)] * 2
        for aggregate in AGGREGATES:
            rows = "FROM (VALUES (1, {}), (2, {}), (3, {})) AS v(n, x)"
            for window in (
                "",
                " OVER (ORDER BY n)",
                " OVER (ORDER BY n ROWS 1 PRECEDING)",
                " OVER (ORDER BY n ROWS 1 PRECEDING EXCLUDE TIES)",
            ):
                order = "" if aggregate == "json_agg" else ", r <= r"
                form = f"SELECT r::text{order} FROM (SELECT {aggregate}(x){window} AS r {rows}) AS f"
                yield aggregate, form, [literals(name)] * 3
    doubles = literals("double precision")
    for name in REGRESSIONS:
        yield name, f"SELECT {name}(y, x)::text FROM (VALUES ({{}}, {{}}), ({{}}, {{}})) AS v(y, x)", [doubles] * 4
    for name in ("percentile_cont", "percentile_disc"):
        form = f"SELECT ({name}({{}}) WITHIN GROUP (ORDER BY x))::text FROM (VALUES ({{}}), ({{}})) AS v(x)"
        yield name, form, [doubles + [f"{array}::float8[]" for array in literals("numeric[]")], doubles, doubles]
    for name in ("integer", "numeric"):
        yield (
            "generate_series",
            "SELECT g::text FROM generate_series({}, {}, {}) AS g LIMIT 3",
            [literals(name)[:5] + literals(name)[8:]] * 3,
        )
    anything = literals(Poly.ANY)
    for name, count in itertools.product(FORMS, range(4)):  # the functions that have no signature
        yield name, f"SELECT pg_catalog.{name}({', '.join(['{}'] * count)})::text", [anything] * count
    for operator in ("+", "-", "*", "/", "%", "||", "&", "<", "=", "~", "LIKE", "SIMILAR TO", "AT TIME ZONE"):
        yield operator, f"SELECT ({{}} {operator} {{}})::text", [anything] * 2
    for name in EDGES:
        yield "cast", f"SELECT {{}}::{name}::text", [literals(Poly.ANY)]


def calls(seed: int, count: int, names: Sequence[str] = ()) -> Iterator[tuple[str, str]]:
    """Yield the name and the statement of up to `count` calls of each signature."""
    chance = random.Random(seed)
    for name, form, places in signatures():
        if names and name not in names:
            continue
        if math.prod(map(len, places)) <= count:
            choices = itertools.product(*places)
        else:
            choices = (map(chance.choice, places) for _ in range(count))
        yield from ((name, form.format(*arguments)) for arguments in choices)


def answer(connection, sql: str) -> list | str:
    """The rows, or the SQLSTATE and the message."""
    try:
        return [tuple(row) for row in connection.execute(sql)]
    except (exdbsql.Error, psycopg.Error) as error:
        return f"{error.sqlstate} {str(error).splitlines()[0]}"


def main(count: int, names: Sequence[str]) -> int:
    connection = exdbsql.connect()
    connection.autocommit = True
    dsn = os.environ.get("EXDBSQL_POSTGRESQL")
    reference = psycopg.connect(dsn, autocommit=True, prepare_threshold=None) if dsn else None
    tally: Counter[str] = Counter()
    for name, sql in calls(0, count, names):
        actual = answer(connection, sql)
        # Catalog and session functions describe their own server, or change it.
        comparable = reference and not name.startswith(("pg_", "set", "current_", "txid_"))
        expected = answer(reference, sql) if comparable else actual
        kind = (
            "same"
            if actual == expected or actual[:5] == expected[:5] == actual[:5] and isinstance(actual, str)
            else "different"
        )
        kind = "internal" if actual[:2] == "XX" else kind
        tally[kind] += 1
        if kind != "same":
            print(kind, name, sql, f"{expected!s:.200}", f"{actual!s:.200}", sep="\t", flush=True)
    print(dict(tally))
    return 1 if tally["internal"] else 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), sys.argv[2:]))
