"""The tables of the service, and its engine. `DATABASE_URL` decides whether the folder is a node of a cluster."""

import os
from pathlib import Path

import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.script import ScriptDirectory
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

MIGRATION_LOCK = 1

engine = sa.create_engine(os.environ.get("DATABASE_URL", "exdbsql:///data"))
Session = sessionmaker(engine)


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)


class Order(Base):
    __tablename__ = "orders"
    item: Mapped[str]


class Job(Base):
    __tablename__ = "jobs"
    order_id: Mapped[int] = mapped_column(sa.ForeignKey(Order.id))


class Invoice(Base):
    __tablename__ = "invoices"
    order_id: Mapped[int] = mapped_column(sa.ForeignKey(Order.id), index=True)


def migrate() -> None:
    """Apply the missing migrations. Any number of processes on any machines may call this at once."""
    config = Config()
    config.set_main_option("script_location", str(Path(__file__).with_name("migrations")))
    known = [script.revision for script in ScriptDirectory.from_config(config).walk_revisions()]
    with engine.begin() as connection:

        def is_behind() -> bool:
            # An unknown revision comes from a newer release, during a rolling restart.
            return MigrationContext.configure(connection).get_current_revision() in [None, *known[1:]]

        if is_behind():
            connection.execute(sa.select(sa.func.pg_advisory_xact_lock(MIGRATION_LOCK)))
        if is_behind():
            config.attributes["connection"] = connection
            command.upgrade(config, "head")
