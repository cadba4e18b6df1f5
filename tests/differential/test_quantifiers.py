"""ANY and ALL with every Boolean operator of the PostgreSQL server that EXDBSQL_POSTGRESQL names."""

import os

import pytest
from coercion_matrix import outcome

import exdbsql

SAMPLES = {
    "bool": ["t", "f"],
    "bytea": ["NO", "N%"],
    "bit": ["10", "11"],
    "varbit": ["10", "1"],
    "int2": ["2", "5"],
    "int8": ["2", "5"],
    "float4": ["2", "4.7"],
    "numeric": ["2", "4.7"],
    "text": ["a", "b"],
    "name": ["a", "b"],
    "bpchar": ["a ", "b"],
    "date": ["2025-05-01", "2025-05-02"],
    "timestamptz": ["2025-05-01", "2025-05-01 09:30"],
    "timetz": ["09:30+02", "07:30+00"],
    "interval": ["1 day", "24:00"],
    "inet": ["10.0.0.0/8", "10.1.2.3"],
    "jsonb": ['{"a": 1}', '{"a": 1, "c": 2}'],
    "jsonpath": ["$.a == 1", "$.c"],
    "tsvector": ["a b", "c"],
    "tsquery": ["a", "a & c"],
    "point": ["(1,1)", "(5,1)"],
    "box": ["(0,0),(2,2)", "(1,1),(6,2)"],
    "pg_lsn": ["0/1", "1/0"],
    "anyelement": ["2", "7"],
    "anyrange": ["[1,5)", "[2,3)"],
    "anymultirange": ["{[1,5)}", "{[2,3),[7,9)}"],
    "anyarray": ["{1,2}", "{2}"],
    "_text": ["{a}", "{a,c}"],
}
INSTANCES = {"anyelement": "int4", "anyrange": "int4range", "anymultirange": "int4multirange", "anyarray": "int4[]"}
OPERATORS = """
    SELECT oprname, r.typname FROM pg_operator JOIN pg_type l ON l.oid = oprleft JOIN pg_type r ON r.oid = oprright
    WHERE oprresult = 'bool'::regtype AND l.typname = %s AND r.typname = ANY (%s)"""


@pytest.fixture(scope="module")
def connections():
    target = os.environ.get("EXDBSQL_POSTGRESQL")
    if not target:
        pytest.skip("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL database")
    import psycopg

    with psycopg.connect(target, autocommit=True, prepare_threshold=None) as theirs, exdbsql.connect() as ours:
        ours.autocommit = True
        theirs.execute("SET timezone = 'UTC'")
        yield ours, theirs


def sql_type(name):
    return {"_text": "text[]", "bit": "bit(2)", "bpchar": "char(2)"}.get(name) or INSTANCES.get(name, name)


def queries(left, op, right):
    """The left operand, the array or both have a type. A subquery always has one."""
    lefts = ", ".join(f"({at}, '{text}'::{sql_type(left)})" for at, text in enumerate(SAMPLES[left]))
    values = [f"'{text}'::{sql_type(right)}" for text in SAMPLES[right]]
    literal = "'{" + ",".join('"' + text.replace('"', r"\"") + '"' for text in SAMPLES[right]) + "}'"
    rights = [f"VALUES ({values[0]}), ({values[1]})"]
    if "[]" not in sql_type(right):
        rights += [f"ARRAY[{', '.join(values)}]", f"ARRAY[{values[1]}, NULL]"]
    for items in [*rights, literal, "NULL", "'{}'"]:
        yield f"SELECT id, v {op} ANY ({items}), v {op} ALL ({items}) FROM (VALUES {lefts}) t (id, v)"
    for items in rights:
        yield f"SELECT '{SAMPLES[left][0]}' {op} ANY ({items})"


@pytest.mark.sampled
@pytest.mark.parametrize("left", SAMPLES)
def test_answers_equal_those_of_postgresql(connections, left):
    ours, theirs = connections
    different = []
    for op, right in theirs.execute(OPERATORS, [left, [*SAMPLES]]).fetchall():
        for sql in queries(left, op, right):
            expected, found = outcome(theirs, theirs.Error, sql, ()), outcome(ours, exdbsql.Error, sql, ())
            if found != expected and not (isinstance(expected, str) and found != "XX000"):
                different.append(f"{sql}: {found}, PostgreSQL {expected}")
    assert not different, "\n".join(different)
