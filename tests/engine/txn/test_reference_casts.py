"""Foreign keys between types that store equal values differently. Except for older rows, PostgreSQL 15 agrees."""

import pytest

import exdbsql

TABLES = {
    "plain": "CREATE TABLE p (id {parent} PRIMARY KEY, n int); CREATE INDEX ON c (x)",
    "unique": "CREATE TABLE p (id {parent} UNIQUE, n int)",
    "composite": "CREATE TABLE p (id {parent}, n int, PRIMARY KEY (n, id)); CREATE INDEX ON c (x DESC, n)",
    "partitioned": "CREATE TABLE p (id {parent} PRIMARY KEY, n int) PARTITION BY LIST (id);"
    "CREATE TABLE p1 PARTITION OF p FOR VALUES IN ('{key}'); CREATE TABLE p2 PARTITION OF p DEFAULT",
}


@pytest.fixture
def sql():
    with exdbsql.connect() as connection:
        connection.autocommit = True
        yield lambda script: [connection.execute(text) for text in script.split(";")][-1]


def refused(sql, text):
    with pytest.raises(exdbsql.IntegrityError, match="violates foreign key"):
        sql(text)


def create(sql, form, child, parent, key, value):
    """Return the statement that adds the foreign key. The NULLs make an index cheaper than a scan."""
    sql(f"CREATE TABLE c (x {child}, n int DEFAULT 1); {TABLES[form].format(parent=parent, key=key)}")
    sql(f"INSERT INTO p VALUES ('{key}', 1); INSERT INTO c VALUES ('{value}')")
    sql("INSERT INTO c (n) SELECT generate_series(1, 40)")
    more = ", n" if form == "composite" else ""
    return f"ALTER TABLE c ADD CONSTRAINT k FOREIGN KEY (x{more}) REFERENCES p (id{more})"


@pytest.mark.sampled
@pytest.mark.parametrize("form", TABLES)
@pytest.mark.parametrize(
    ("child", "parent", "key", "value", "new", "cascaded"),
    [
        ("char(4)", "text", "38", "38", "b", "b   "),
        ("char(4)", "char(2)", "a", "a", "b", "b   "),
        ("varchar(9)", "char(4)", "a", "a ", "b", "b"),
        ("numeric", "real", "0.1", "0.1", "0.3", "0.3"),
        ("numeric", "float8", "NaN", "NaN", "0.3", "0.3"),
        ("int", "real", "16777216", "16777217", "2", "2"),
    ],
)
def test_equal_values_match(sql, form, child, parent, key, value, new, cascaded):
    add_key = create(sql, form, child, parent, key, value)
    sql(add_key)
    sql(f"INSERT INTO c VALUES ('{value}')")
    refused(sql, f"INSERT INTO c VALUES ('{new}')")
    refused(sql, "DELETE FROM p")
    sql(f"ALTER TABLE c DROP CONSTRAINT k; {add_key} ON UPDATE CASCADE ON DELETE CASCADE")
    sql(f"UPDATE p SET id = '{new}'")
    assert sql("SELECT concat(x) FROM c WHERE x IS NOT NULL").fetchall() == [(cascaded,)] * 2
    sql("DELETE FROM p")
    assert sql("SELECT count(x) FROM c").fetchall() == [(0,)]


def test_trailing_spaces_of_text_count(sql):
    sql(create(sql, "plain", "char(2)", "text", "a", "a") + " ON DELETE CASCADE")
    sql("INSERT INTO p VALUES ('a '), ('b ')")
    refused(sql, "INSERT INTO c VALUES ('b ')")
    sql("DELETE FROM p WHERE id = 'a '")
    assert sql("SELECT count(x) FROM c").fetchall() == [(1,)]


@pytest.mark.sampled
@pytest.mark.parametrize("form", TABLES)
@pytest.mark.parametrize("timing", ["", " DEFERRABLE INITIALLY DEFERRED"])
def test_an_older_row_keeps_its_padded_parent(sql, form, timing):
    sql(create(sql, form, "char(2)", "text", "a ", "a") + timing + " NOT VALID")
    refused(sql, "DELETE FROM p")
    refused(sql, "WITH kept AS (UPDATE c SET n = n) DELETE FROM p")
    if form == "partitioned":
        refused(sql, "ALTER TABLE p DETACH PARTITION p1")
    sql("UPDATE p SET id = rtrim(id)")
    sql("ALTER TABLE c VALIDATE CONSTRAINT k")
    refused(sql, "DELETE FROM p")
