"""An empty in-memory database behind a server on loopback."""

from contextlib import contextmanager

from exdbsql.common.address import Address
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.server.service import SqlService


@contextmanager
def served_database():
    """Yield the server's address."""
    with Database("test", Engine(Dictionary())) as database:
        service = SqlService(database, Address("127.0.0.1", 0), workers=4, max_connections=50)
        service.start()
        try:
            yield service.address
        finally:
            service.stop()
