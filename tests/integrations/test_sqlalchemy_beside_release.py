"""The SQLAlchemy dialect works on an upgraded member of a mixed cluster, and refuses a server of the first release."""

from datetime import date
from decimal import Decimal

import pytest
import released
import sqlalchemy as sa


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with released.running(tmp_path_factory.mktemp("mixed"), "", upgraded={1, 2}) as nodes:
        yield nodes


def test_server_of_the_first_release(tmp_path):
    with (
        released.running(tmp_path, "", commit=released.COMMIT) as cluster,
        pytest.raises(sa.exc.NotSupportedError, match="needs a newer version of the server"),
    ):
        sa.create_engine(f"exdbsql://{cluster.address(0)}").connect()


def test_upgraded_member(cluster):
    engine = sa.create_engine(f"exdbsql://{cluster.address(2)}", poolclass=sa.NullPool)
    table = sa.Table(
        "item",
        sa.MetaData(),
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("price", sa.Numeric(6, 2), index=True),
        sa.Column("day", sa.Date),
        sa.Column("data", sa.JSON),
    )
    row = {"price": Decimal("1.50"), "day": date(2024, 2, 29), "data": {"a": [1]}}
    with engine.begin() as connection:
        table.metadata.create_all(connection)
        assert connection.scalars(table.insert().returning(table.c.id), [row, row]).all() == [1, 2]
        assert connection.execute(table.select().where(table.c.id == 2)).mappings().all() == [{"id": 2} | row]
    assert sa.Table(table.name, sa.MetaData(), autoload_with=engine).c.keys() == table.c.keys()
    with engine.begin() as connection:
        connection.exec_driver_sql("SET synchronous_commit = all")
        connection.execute(table.update().values(price=table.c.price + 1))
    with cluster.connect(0) as old:
        assert old.execute("SELECT sum(price) FROM item").fetchall() == [(5,)]
