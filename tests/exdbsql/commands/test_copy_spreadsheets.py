"""CSV files as spreadsheets save them load correctly, or the message names an option that makes them load."""

import pytest

import exdbsql

TEXT = "name,n\ncafé,1\ntea,2\n"
ROWS = [("café", 1), ("tea", 2)]


@pytest.fixture
def con():
    with exdbsql.connect() as made:
        made.autocommit = True
        made.execute("CREATE TABLE t (name text, n int)")
        yield made


def load(con, data, options, size=1000):
    with con.cursor().copy(f"COPY t FROM STDIN (FORMAT csv, {options})") as copy:
        for start in range(0, len(data), size):
            copy.write(data[start : start + size])
    return con.execute("DELETE FROM t RETURNING *").fetchall()


@pytest.mark.parametrize("size", [1, 1000])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_byte_order_mark(con, encoding, size):
    assert load(con, f"\ufeff{TEXT}".encode(encoding), "HEADER match", size) == ROWS
    assert load(con, "\ufeffcafé,1".encode(encoding), "FREEZE", size) == ROWS[:1]
    assert con.take_notices() == []


@pytest.mark.parametrize("size", [1, 1000])
def test_a_named_encoding(con, size):
    assert load(con, b"\x80,1", "ENCODING 'LATIN1'", size) == [("\x80", 1)]
    assert load(con, TEXT.encode("utf-32"), "HEADER match, ENCODING 'UTF-32'", size) == ROWS
    assert load(con, TEXT.encode("utf-8-sig"), "HEADER match, ENCODING 'WIN1252'", size) == ROWS


@pytest.mark.parametrize("form", ["csv", "text"])
def test_a_value_that_begins_like_a_mark_survives_a_round_trip(con, form, tmp_path):
    con.execute(f"COPY (SELECT '\ufeffa', 1) TO '{tmp_path}/f' (FORMAT {form})")
    con.execute(f"COPY t FROM '{tmp_path}/f' (FORMAT {form})")
    assert con.execute("SELECT name FROM t").fetchall() == [("\ufeffa",)]


@pytest.mark.parametrize(
    ("data", "cause", "option"),
    [
        (TEXT.replace(",", ";"), "semicolons", "DELIMITER ';'"),
        (TEXT.replace(",", "\t"), "tabs", "DELIMITER E'\\t'"),
        ("sep=;\n" + TEXT.replace(",", ";"), "semicolons", "DELIMITER ';', HEADER 2"),
        ("Sales\n\n" + TEXT, "title", "HEADER 3"),
        ("Sales,\nProduct,Count\ncafé,1\ntea,2\n", "title", "HEADER 2"),
        (TEXT.replace("tea", "\n,\ntea") + "\n", "blank", "SKIP_BLANK_LINES"),
        (TEXT.encode("cp1252"), "encoding", "ENCODING 'WIN1252'"),
        (TEXT.encode("utf-16-le"), "UTF-16", "ENCODING 'UTF-16LE'"),
    ],
)
def test_the_hinted_option_loads_the_file(con, data, cause, option):
    with pytest.raises(exdbsql.DataError) as caught:
        load(con, data, "HEADER")
    assert cause in caught.value.hint
    assert option in caught.value.hint
    for size in (1, 1000):
        assert load(con, data, option if "HEADER" in option else f"HEADER, {option}", size) == ROWS


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("name,n,\na,1,\n", "delimiter at the end"),
        ("name,n,more\na,1,x\n", "3 fields"),
        ("name,n\na,1\r\n", "mixes LF and CRLF"),
        ('name,n\na,"1,500"\n', "group separators"),
        ("name,n\na,n/a\n", "NULL 'n/a'"),
    ],
)
def test_the_hint_names_the_cause(con, data, cause):
    with pytest.raises(exdbsql.DataError) as caught:
        load(con, data, "HEADER")
    assert cause in caught.value.hint


def test_an_undecodable_byte_is_reported_at_its_line(con):
    with pytest.raises(exdbsql.DataError) as caught:
        load(con, TEXT.encode("cp1252"), "HEADER")
    assert caught.value.context == "COPY t, line 2"


def test_blank_lines_inside_quotes_are_data(con):
    assert load(con, '"a\n\nb",1\n\n"",\n', "SKIP_BLANK_LINES") == [("a\n\nb", 1), ("", None)]


@pytest.mark.parametrize(
    ("data", "count", "words"),
    [(TEXT + ",\n", 3, "SKIP_BLANK_LINES"), ("Sales\n" + TEXT, 3, "HEADER 2"), ("n,name\n1,a\n", 1, "another order")],
)
def test_doubtful_rows_load_with_a_notice(con, data, count, words):
    con.execute("ALTER TABLE t ALTER n TYPE text")
    assert len(load(con, data, "HEADER")) == count
    (notice,) = con.take_notices()
    assert words in notice
