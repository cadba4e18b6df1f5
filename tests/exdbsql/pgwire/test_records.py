"""Row values in results, on exdbsql and on PostgreSQL."""

import datetime

ROWS = "SELECT ROW(1, 'a b'::text, NULL::int, date '2020-01-02', ROW(true)), ARRAY[ROW(1.5::real), NULL]"


def test_text_format(pg):
    result = pg.execute(ROWS).pgresult
    assert (result.ftype(0), result.ftype(1)) == (2249, 2287)
    assert (result.get_value(0, 0), result.get_value(0, 1)) == (b'(1,"a b",,2020-01-02,"(t)")', b"{(1.5),NULL}")


def test_binary_format(pg):
    expected = ((1, "a b", None, datetime.date(2020, 1, 2), (True,)), [(1.5,), None])
    assert pg.execute(ROWS, binary=True).fetchone() == expected


def test_many_rows_and_copy(pg):
    pg.execute("INSERT INTO w SELECT n, 'x' FROM generate_series(1, 50) n")
    assert pg.execute("SELECT w::record FROM w ORDER BY a").pgresult.get_value(49, 0) == b"(50,x)"
    with pg.cursor().copy("COPY (SELECT ROW(a, b) FROM w WHERE a = 1) TO STDOUT (FORMAT csv)") as copy:
        assert b"".join(copy) == b'"(1,x)"\n'
