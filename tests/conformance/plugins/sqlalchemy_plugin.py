"""A pytest plugin that prepares SQLAlchemy's suite for the native dialect."""

import pytest


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart():
    import sqlalchemy.dialects.postgresql.provision  # noqa: F401 - the suite loads it only for its own dialects
    from sqlalchemy.dialects import registry

    # The suite recognizes an asyncio driver by its URL.
    registry.register("postgresql.exdbsql_async", "exdbsql.integrations.sqlalchemy.dialect", "AsyncDialect")
