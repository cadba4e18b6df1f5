"""Connections of an attached process behave like all others: they pass the tests of those."""

from collections.abc import Iterator

import pytest

from exdbsql import Dictionary
from exdbsql.common.address import SharedName
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.sharing.named_recipe import NamedRecipe
from exdbsql.sharing.shared_database import SharedDatabase

from ..conftest import Connect
from ..dbapi import test_connection
from ..session import test_transactions

for module in (test_connection, test_transactions):
    globals().update({name: value for name, value in vars(module).items() if name.startswith("test_")})


@pytest.fixture
def connect(database: Database) -> Iterator[Connect]:
    """The test's database has an owner in this process, to which a second handle attaches."""
    recipe = NamedRecipe(SharedName("test"), Dictionary(), None, False, lambda *_: database, {})
    with SharedDatabase(recipe), SharedDatabase(recipe) as attached:
        assert not attached.is_here
        made: list[Connection] = []  # it is for the tests to forget one
        yield lambda: made.append(attached.connect()) or made[-1]
