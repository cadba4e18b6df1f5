"""Composite values in PostgreSQL's protocol, on exdbsql and on PostgreSQL."""

import random
from datetime import date
from decimal import Decimal

import psycopg
import pytest
from psycopg.types.composite import CompositeInfo, register_composite

TEXT = r'(2024-02-03,"{""(1,2.50,\\""a \\\\\\\\ \\""\\""b\\"")"",NULL}")'


@pytest.fixture
def typed(pg):
    with pg.transaction(force_rollback=True):
        pg.execute("""CREATE TYPE part AS (n int, price numeric(5,2), note text);
            CREATE TYPE item AS (day date, parts part[]); CREATE TABLE sale (id int, what item)""")
        yield pg


def registered(pg, name):
    info = CompositeInfo.fetch(pg, name)
    register_composite(info, pg)
    return info.python_type


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_parameters_and_results(typed, placeholder):
    part, item, sale = (registered(typed, name) for name in ("part", "item", "sale"))
    row = sale(1, item(date(2024, 2, 3), [part(1, Decimal("2.50"), 'a \\ "b'), None]))
    typed.execute(f"INSERT INTO sale SELECT * FROM unnest({placeholder})", [[row]])
    found = typed.execute("SELECT sale, what::text FROM sale", binary=placeholder == "%b").fetchone()
    assert found == (row, TEXT)
    assert found[0].what.parts[0].price == Decimal("2.50")


@pytest.mark.parametrize("form", ["text", "csv", "binary"])
def test_copy(typed, form):
    typed.execute("INSERT INTO sale VALUES (1, %s), (2, NULL), (3, '(,)')", [TEXT])
    with typed.cursor().copy(f"COPY sale TO STDOUT (FORMAT {form})") as copy:
        data = b"".join(copy)
    typed.execute("DELETE FROM sale")
    with typed.cursor().copy(f"COPY sale FROM STDIN (FORMAT {form})") as copy:
        copy.write(data)
    assert typed.execute("SELECT what::text FROM sale ORDER BY id").fetchall() == [(TEXT,), (None,), ("(,)",)]


@pytest.mark.parametrize("is_binary", [False, True])
def test_damaged_input_is_an_error_or_a_value(typed, is_binary):
    valid = typed.execute("SELECT %s::item", [TEXT], binary=is_binary).pgresult.get_value(0, 0)
    chance, states = random.Random(1), set()
    for _ in range(150):
        at = chance.randrange(len(valid))
        new = chance.choices(b"\0\1\x7f\xff" if is_binary else b'(),"\\{} 1', k=chance.randrange(3))
        data = valid[:at] + bytes(new) + valid[at + chance.randrange(3) :]
        typed.pgconn.exec_(b"SAVEPOINT s")
        result = typed.pgconn.exec_params(b"SELECT $1::item", [data], param_formats=[int(is_binary)])
        states.add((result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) or b"00")[:2])
        typed.pgconn.exec_(b"ROLLBACK TO s")
    assert {b"00", b"22"} <= states <= {b"00", b"08", b"22", b"42", b"54"}
