"""The SQLAlchemy dialect works on both kinds of member during a rolling upgrade."""

from datetime import date
from decimal import Decimal

import pytest
import released
import sqlalchemy as sa

from exdbsql.common.client_defaults import postgresql_defaults


@pytest.fixture
def cluster(tmp_path):
    with released.running(tmp_path, "", commit=released.LATEST_COMMIT) as nodes:
        yield nodes


def test_before_and_after_the_upgrade_of_a_member(cluster):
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
        for name, value in postgresql_defaults(hub_only=False).items():
            assert connection.scalar(sa.select(sa.func.current_setting(name))) == value
    assert sa.Table(table.name, sa.MetaData(), autoload_with=engine).c.keys() == table.c.keys()
    cluster.upgrade(2)
    with engine.begin() as connection:
        connection.exec_driver_sql("SET synchronous_commit = all")
        connection.execute(table.update().values(price=table.c.price + 1))
    with cluster.connect(0) as old:
        assert old.execute("SELECT sum(price) FROM item").fetchall() == [(5,)]
