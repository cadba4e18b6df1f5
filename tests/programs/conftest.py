"""The server that decides what a program must do."""

from contextlib import closing

import pytest

from . import servers


@pytest.fixture
def postgresql():
    if not servers.POSTGRESQL:
        pytest.skip("EXDBSQL_POSTGRESQL is not set")
    with closing(servers.PostgreSQL()) as server:
        yield server
