"""Columnar pages give the same rows as pages of rows."""

from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import pytest

import exdbsql
from exdbsql.common.pages import pack_columns, unpack_page
from exdbsql.protocol.messages import PAGE_ROWS
from exdbsql.scheduling.executors import Executor
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types import codec
from exdbsql.server.request_handler import RequestHandler

COLUMNS = [
    [Decimal("0.00"), Decimal("-1.50"), Decimal("1E+30"), Decimal("1." + "3" * 80)],
    [Decimal(1), Decimal("NaN"), Decimal("-Infinity")],
    [Decimal(1), 2],
    [date.min, date.max],
    [date(2020, 1, 1), datetime(2020, 1, 1, 5)],
    [time.min, time.max],
    [datetime.min, datetime.max],
    [datetime(2020, 1, 1, tzinfo=UTC)],
    [datetime(2020, 1, 1, tzinfo=timezone(timedelta(hours=2)))],
    [float("nan"), "", b"", UUID(int=5), 2**70],
    [None],
    ["", "é", "\ud800", ""],
    ["a\0b", "c"],
    ["a", 1],
    [""],
]
QUERY = "SELECT i, nullif(i, 3) * 1.50, date '2020-01-01' + i FROM generate_series(1, 4100) i"


@pytest.mark.parametrize("nulls", [[], [None]])
@pytest.mark.parametrize("values", COLUMNS)
def test_both_encodings_agree(values, nulls):
    rows = list(enumerate(nulls + values))
    by_column, by_row = unpack_page([pack_columns(rows)]), unpack_page(codec.pack_rows(rows))
    assert repr(by_column) == repr(by_row)
    assert [type(row[1]) for row in by_column] == [type(row[1]) for row in by_row]


@pytest.mark.parametrize(
    "content",
    [5, [["fields", [True]]], [["other", [1]]], [["numeric", ["x"]]], [["date", [-1]]], [[None, [1]], [None, []]]],
)
def test_a_malformed_page_is_a_protocol_error(content):
    with pytest.raises(ProtocolError):
        unpack_page([codec.pack(content)])


def test_a_result_of_several_pages(service, database):
    with exdbsql.connect(f"exdb://{service.address}") as remote, database.connect() as local:
        assert repr(remote.execute(QUERY).fetchall()) == repr(local.execute(QUERY).fetchall())


@pytest.mark.parametrize(("page_rows", "kind"), [(2, bytes), (PAGE_ROWS, list), (-PAGE_ROWS, list)])
def test_a_page_of_many_rows_is_columnar(service, page_rows, kind):
    handler = RequestHandler(Executor(service.database.open_session(), service.database, service.pools), 1 << 20)
    frame = handler.reply((1, "execute", [QUERY, None, page_rows], 100))
    assert type(codec.unpack(frame[4:])[2][2]) is kind


def test_the_columns_of_a_repeated_statement_follow_the_table(con):
    assert len(con.execute("SELECT * FROM t").description) == 3
    con.execute("ALTER TABLE t ADD extra integer")
    assert len(con.execute("SELECT * FROM t").description) == 4
