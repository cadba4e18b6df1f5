"""SQLAlchemy's stock PostgreSQL dialect, the native dialect and Alembic's commands."""

from datetime import timedelta
from decimal import Decimal
from uuid import UUID

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from sqlalchemy import orm
from sqlalchemy.dialects import postgresql

ENV_PY = """
from alembic import context

with context.config.attributes["engine"].begin() as connection:
    context.configure(
        connection,
        target_metadata=context.config.attributes["metadata"],
        compare_server_default=True,
        include_schemas=True,
    )
    context.run_migrations()
"""


@pytest.fixture(params=["postgresql+psycopg", "exdbsql"])
def engines(request, urls):
    """One engine per node, for a new database."""
    nodes = [sa.make_url(url).set(drivername=request.param) for url in urls]
    with sa.create_engine(nodes[0], isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect() as admin:
        admin.exec_driver_sql("CREATE DATABASE alchemy")
        engines = [sa.create_engine(node.set(database="alchemy"), pool_pre_ping=True) for node in nodes]
        with engines[0].begin() as connection:
            connection.execute(sa.schema.CreateSchema("sales"))
        yield engines
        for engine in engines:
            engine.dispose()
        admin.exec_driver_sql("DROP DATABASE alchemy WITH (FORCE)")


def models(version):
    class Base(orm.DeclarativeBase):
        pass

    class Customer(Base):
        __tablename__ = "customer"
        id = sa.Column(sa.Integer, primary_key=True)
        name = sa.Column(sa.String(40 * version), nullable=False, unique=True, comment=f"version {version}")
        active = sa.Column(sa.Boolean, server_default=sa.true())
        token = sa.Column(sa.Uuid, server_default=sa.func.gen_random_uuid())
        joined = sa.Column(sa.DateTime(timezone=True), server_default=sa.func.now())
        tags = sa.Column(postgresql.ARRAY(sa.Text), server_default="{}")
        profile = sa.Column(postgresql.JSONB)
        orders = orm.relationship("Order", order_by="Order.id", passive_deletes="all")
        if version > 1:
            country = sa.Column(sa.String(2), nullable=False, server_default="NZ", index=True)
        __table_args__ = (sa.Index("customer_lower", sa.func.lower(name), postgresql_where=sa.text("active")),)

    class Order(Base):
        __tablename__ = "order"
        id = sa.Column(sa.BigInteger, sa.Identity(start=100), primary_key=True)
        customer_id = sa.Column(sa.ForeignKey(Customer.id, ondelete="CASCADE"), nullable=version == 1)
        state = sa.Column(sa.Enum("open", "paid", name="order_state"), server_default="open")
        net = sa.Column(sa.Numeric(8, 2), sa.CheckConstraint("net > 0", name="positive"))
        term = sa.Column(sa.Interval)
        __table_args__ = (sa.Index("order_newest", customer_id, id.desc()), {"schema": "sales"})

    return Customer, Order


def test_alembic_generates_applies_and_reverts_migrations(engines, tmp_path):
    folder = tmp_path / "migrations"
    command.init(Config(tmp_path / "alembic.ini"), str(folder))
    (folder / "env.py").write_text(ENV_PY)

    def config(node, version):
        made = Config(attributes={"engine": engines[node], "metadata": models(version)[0].metadata})
        made.set_main_option("script_location", str(folder))
        return made

    for version in (1, 2):
        command.revision(config(0, version), autogenerate=True)
        command.upgrade(config(1, version), "head")
        command.check(config(2, version))  # Raises if autogenerate finds a difference.
        with engines[0].begin() as connection:
            connection.execute(sa.text("INSERT INTO customer (name) VALUES (:name)"), {"name": f"v{version}"})
    with engines[1].connect() as connection:
        rows = connection.exec_driver_sql("SELECT name, country FROM customer ORDER BY id").all()
    assert rows == [("v1", "NZ"), ("v2", "NZ")]

    command.downgrade(config(2, 2), "-1")
    columns = {column["name"]: column for column in sa.inspect(engines[0]).get_columns("customer")}
    assert "country" not in columns
    assert (columns["name"]["type"].length, columns["name"]["comment"]) == (40, "version 1")
    command.downgrade(config(0, 2), "base")
    assert sa.inspect(engines[1]).get_table_names() == ["alembic_version"]
    assert sa.inspect(engines[1]).get_table_names("sales") == []


def test_the_orm_reads_on_one_node_what_it_wrote_on_another(engines):
    customer, order = models(2)
    customer.metadata.create_all(engines[0])
    with orm.Session(engines[1]) as session, session.begin():
        orders = [order(net=Decimal("9.50"), term=timedelta(days=30)), order(net=2, term=timedelta(hours=1))]
        session.add(customer(name="first", tags=["a", "b"], profile={"level": 3}, orders=orders))
        with pytest.raises(sa.exc.IntegrityError, match="customer_name_key"), session.begin_nested():
            session.add(customer(name="first"))
    with orm.Session(engines[2]) as session, session.begin():
        query = sa.select(customer).where(customer.tags.contains(["b"]), customer.profile["level"].as_integer() == 3)
        found = session.scalars(query.options(orm.selectinload(customer.orders)).with_for_update()).one()
        assert isinstance(found.token, UUID)
        assert [(one.state, one.net, one.term) for one in found.orders] == [
            ("open", Decimal("9.50"), timedelta(days=30)),
            ("open", Decimal("2.00"), timedelta(hours=1)),
        ]
        session.delete(found)
        assert session.scalar(sa.select(sa.func.count(order.id))) == 0
