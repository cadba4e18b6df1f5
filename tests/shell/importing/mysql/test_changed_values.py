"""A value keeps its meaning in the target, or the import reports the change."""

import pytest

import exdbsql


def one_value(declaration, constant):
    return f"CREATE TABLE t (n int, x {declaration}); INSERT INTO t VALUES (1, NULL), (2, {constant});"


def test_an_integer_becomes_an_interval_of_microseconds(importer):
    importer.load(one_value("bigint", 3600000000), types={"x": "interval"})
    importer.load("INSERT INTO t VALUES (3, -5), (4, '02:00:00'), (5, '7000000');", append=True, if_exists="append")
    expected = [None, "01:00:00", "-00:00:00.000005", "02:00:00", "00:00:07"]
    assert [x for (x,) in importer.rows("SELECT x::text FROM t ORDER BY n")] == expected


@pytest.mark.parametrize(
    ("declaration", "target", "kept", "changed", "note"),
    [
        ("datetime", "date", "'2024-01-01 00:00:00'", "'2024-01-01 00:00:01'", "time of day"),
        ("text", "time", "'10:00:00'", "'2024-01-01 10:00:00'", "the date"),
        ("text", "timestamp", "'2024-01-01 10:00+00:00'", "'2024-01-01 10:00-02:00'", "UTC offset"),
        ("text", "timestamp", "'2024-01-01 10:00 PM'", "'2024-01-01 10:00 EST'", "UTC offset"),
        ("text", "time", "'10:00:00.1234560'", "'10:00:00.1234567'", "rounded"),
        ("time(3)", "time(1)", "'10:00:00.500'", "'10:00:00.501'", "rounded"),
        ("double", "numeric(9,2)", "1.230", "1e-7", "rounded"),
        ("double", "real", "0.1", "16777217", "rounded"),
        ("bigint", "float8", 2**53, 2**53 + 1, "rounded"),
    ],
)
def test_a_narrower_type_is_listed_if_it_changes_a_value(importer, declaration, target, kept, changed, note):
    subject = 'column "x" of table "t"'
    assert subject not in importer.load(one_value(declaration, kept), types={"x": target})
    assert note in importer.load(one_value(declaration, changed), append=True, if_exists="append")[subject]


def test_rows_without_definitions_can_be_ambiguous(importer):
    importer.load("CREATE TABLE t (x decimal(9,2));")
    options = {"append": True, "if_exists": "append"}
    assert "by position" in importer.load("INSERT INTO t VALUES (0x31);", **options)['table "t"']
    assert 'table "t"' not in importer.load("INSERT INTO t (x) VALUES ('1.50');", **options)
    assert importer.rows("SELECT x FROM t ORDER BY x") == [(1.5,), (49,)]
    with pytest.raises(exdbsql.DataError, match="digits or a BIT value"):
        importer.load("INSERT INTO t VALUES ('1');", **options)


@pytest.mark.parametrize("existing", ["g int", "g int AS (b * 2)"])
@pytest.mark.parametrize("definition", ["", "CREATE TABLE t (b int, g int AS (b * 2));"])
def test_generated_values_reach_an_existing_table(importer, existing, definition):
    importer.load(f"CREATE TABLE t (b int, {existing});")
    importer.load(f"{definition} INSERT INTO t (b, g) VALUES (1, 2);", append=True)
    assert importer.rows("SELECT * FROM t") == [(1, 2)]


def test_generated_values_that_an_existing_table_does_not_get_are_listed(importer):
    importer.load("CREATE TABLE t (b int, g int);")
    notes = importer.load("CREATE TABLE t (b int, g int AS (b * 2)); INSERT INTO t (b) VALUES (1);", append=True)
    assert "the dump lacks the generated values" in str(notes)


def test_arithmetic_on_a_zerofill_column_stays_generated(importer):
    importer.load("CREATE TABLE t (z int(3) zerofill, g int AS (z * 2)); INSERT INTO t VALUES (001, 2);")
    assert importer.rows("UPDATE t SET z = 4 RETURNING g") == [(8,)]


def test_a_partial_date_gets_a_hint(importer):
    with pytest.raises(exdbsql.DataError, match=r'line 1, column "x": "1980-00-00".*--type COLUMN=text'):
        importer.load(one_value("date", "'1980-00-00'"))


def test_generated_values_that_the_dump_lacks_are_computed_with_a_note(importer):
    omissions = importer.load("CREATE TABLE t (f float, g double AS (f * 2)); INSERT INTO t (f) VALUES (1.5);")
    assert "rounded values" in omissions['column "t.g"']
    assert importer.rows("SELECT g FROM t") == [(3,)]


@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        (
            "sum(d) = 0.3",
            'its answers can differ: results and comparisons are not rounded to the decimal places of "d"',
        ),
        ("concat('A', z)", 'its answers can differ: "z" has lost the leading zeros of ZEROFILL'),
        ("monthname(day)", "not created: the function monthname is not translated"),
        ("1 & 2", "not created: 1 & 2 is not translated"),
    ],
)
def test_the_report_tells_omitted_views_from_those_that_differ(importer, expression, reason):
    table = "CREATE TABLE t (d double(9,2), z int(5) unsigned zerofill, day date);"
    assert importer.load(f"{table} CREATE VIEW v AS SELECT {expression} FROM t;")['view "v"'] == reason
    assert importer.rows("SELECT to_regclass('v') IS NULL") == [(reason.startswith("not created"),)]


@pytest.mark.parametrize(
    ("declaration", "constant", "value", "note"),
    [
        ("date", "'03-04-05 6:07'", "2003-04-05", "time of day is discarded"),
        ("time", "1112.7", "00:11:13", "rounded"),
        ("decimal", "1.5", "2", "rounded"),
        ("int AUTO_INCREMENT", "0", "2", "the key 0 gets the next value"),
        ("int AUTO_INCREMENT", "5), (3, NULL", "6", "may leave gaps"),
        ("int AS (n * 2)", "5", "5", "not generated"),
    ],
)
def test_a_constant_that_its_column_changes_is_listed(importer, declaration, constant, value, note):
    assert note in str(importer.load(one_value(declaration, constant)))
    assert importer.rows("SELECT max(x)::text FROM t") == [(value,)]


@pytest.mark.parametrize(
    ("declaration", "constant"),
    [("date", "'01/02/2020'"), ("date", "'today'"), ("time", "'10:00 PM'"), ("text", "1e3"), ("text", "_ucs2'ab'")],
)
def test_a_constant_without_a_certain_meaning_is_refused(importer, declaration, constant):
    with pytest.raises(exdbsql.DataError, match='line 1, column "x"'):
        importer.load(one_value(declaration, constant))


@pytest.mark.parametrize(("mode", "option"), [("NO_AUTO_VALUE_ON_ZERO", ""), ("", "AUTO_INCREMENT=2")])
def test_a_dump_keeps_the_key_0(importer, mode, option):
    importer.load(f"SET sql_mode='{mode}'; CREATE TABLE t (x serial) {option}; INSERT INTO t VALUES (0), (1);")
    assert importer.rows("SELECT x FROM t ORDER BY x") == [(0,), (1,)]


def test_rows_can_ask_for_the_current_time(importer):
    script = "CREATE TABLE t (a timestamp, b timestamp DEFAULT current_timestamp); INSERT INTO t (a) VALUES (Now());"
    assert "current time" in importer.load(script)['columns "t.a", "t.b"']
    assert importer.rows("SELECT a = b AND a <= now() FROM t") == [(True,)]


def test_rows_in_a_file_of_their_own_follow_the_rules_of_mysql(importer):
    importer.load("CREATE TABLE t (d date, /*!50705 g geometry */ /*!80003 SRID 0 */ /*!50705 NOT NULL,*/ t time);")
    importer.load("INSERT INTO t VALUES ('03-04-05',/*!50705 0x01,*/1112),\n(NULL,/*!50705 '',*/NULL);", append=True)
    assert importer.rows("SELECT d::text, g, t::text FROM t") == [("2003-04-05", b"\1", "00:11:12"), (None, b"", None)]


def test_null_can_stand_for_generated_values(importer):
    importer.load(one_value("int AS (n * 2)", "NULL"))
    assert importer.rows("SELECT * FROM t ORDER BY n") == [(1, 2), (2, 4)]


def test_a_domain_is_read_as_its_base_type(importer):
    for sql in ("DOMAIN a numeric(5,1)", "DOMAIN b a", "TABLE t (n int, x b)"):
        importer.connection.execute(f"CREATE {sql}")
    importer.connection.commit()
    assert "rounded" in str(importer.load(one_value("double", 1.25), append=True))


def test_all_clocks_give_the_time_of_the_import_in_the_zone_of_the_script(importer):
    clocks = "sysdate()", "NOW ()", "localtimestamp", "current_timestamp()", "utc_timestamp() + INTERVAL 8 HOUR"
    rows = ", ".join(f"({clock}, {clock}, {clock}, curdate(), curtime())" for clock in clocks)
    omissions = importer.load(f"""SET time_zone = '+08:00';
        CREATE TABLE t (a datetime, b timestamp, c text, d date, e time, f datetime DEFAULT sysdate(),
          id char(36) DEFAULT (uuid()));
        INSERT INTO t (a, b, c, d, e) VALUES {rows};""")
    assert not any("default" in subject for subject in omissions)
    same = "a = b AT TIME ZONE INTERVAL '8 h' AND a::text = c AND a = d + e AND a = f AND b <= now()"
    assert importer.rows(f"SELECT count(DISTINCT a), count(DISTINCT id), bool_and({same}) FROM t") == [(1, 5, True)]


def test_a_geometry_can_become_a_point(importer):
    script = "CREATE TABLE t (p point); INSERT INTO t VALUES (ST_GeomFromText('POINT(3 -4.5)', 4326));"
    assert "latitude" in importer.load(script, types={"p": "point"})['column "t.p"']
    assert importer.rows("SELECT p::text FROM t") == [("(3,-4.5)",)]
