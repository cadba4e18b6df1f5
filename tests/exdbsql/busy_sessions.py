"""Embedded sessions that hold locks or run a statement in the background."""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager

from exdbsql import Connection
from waiting import eventually


@contextmanager
def busy_sessions(database):
    """Yield a function that runs statements in a new session and returns its pid.

    The last statement runs in the background until the end of the block. If it is None, the session stays idle.
    """
    connections, running = [], []

    def start(*statements, user="exdb"):
        session = database.open_session()
        session.log_in(user)
        connection = Connection(session)
        connections.append(connection)
        connection.autocommit = True
        for sql in statements[:-1]:
            connection.execute(sql)
        if statements[-1] is not None:
            running.append((connection, pool.submit(connection.execute, statements[-1])))
            eventually(lambda: session.state in ("active", "waiting"))
        return session.pid

    with ThreadPoolExecutor(8) as pool:
        try:
            yield start
        finally:
            for connection, result in running:
                while not result.done():
                    connection.cancel()
                    wait([result], 0.01)
            for connection in connections:
                connection.close()
