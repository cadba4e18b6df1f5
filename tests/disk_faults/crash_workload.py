"""Numbered transactions whose effects show whether each is present, absent or partial."""

import exdbsql

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, body text);
CREATE LOCAL TABLE l (id integer PRIMARY KEY);
CREATE DISTRIBUTED TABLE x (id integer PRIMARY KEY);
CREATE SEQUENCE s;
"""
DICTIONARY = exdbsql.load_dictionary(SCHEMA)
WITH_DDL = 2


def body(number):
    """Some records span several sectors."""
    return "abc" * (400 if number % 3 == 1 else 1)


def commit(con, number):
    con.execute("BEGIN")
    if number == WITH_DDL:
        con.execute("CREATE TABLE later (id integer)")
    con.execute("INSERT INTO t VALUES (?, ?)", [number, body(number)])
    con.execute("INSERT INTO l VALUES (?)", [number])
    con.execute("COMMIT")


def ids(engine, table):
    return {row[0] for row in engine.tables[table].rows_at().values()}


def committed(engine):
    """The transactions that are present. None may be partial."""
    numbers = ids(engine, "l")
    assert dict(engine.tables["t"].rows_at().values()) == {number: body(number) for number in numbers}
    assert ("later" in engine.tables) == (WITH_DDL in numbers)
    for store in engine.tables.values():
        store.check()
    return numbers


def verified(folder):
    """The result of `verify`, or None if there is no database yet."""
    try:
        return exdbsql.verify(folder) if folder.exists() else None
    except exdbsql.OperationalError as error:
        if error.sqlstate != "58P01":
            raise
    return None
