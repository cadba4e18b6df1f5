"""Runs each statement on PostgreSQL and on exdbsql, and keeps the two databases equal.

A statement that only one server accepts is rolled back there. Statements that depend on it then fail on both servers,
so one missing feature counts once.
"""

import os
import re
import select
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field

import psycopg
from psycopg import pq
from psycopg.conninfo import make_conninfo

STATEMENT_TIMEOUT_S = 5
ANSWER_TIMEOUT_S = 40
NO_ANSWER = "XXNIL"
"""Stands for the SQLSTATE if a server closes the connection or ignores statement_timeout."""

NEEDS_NO_BLOCK = re.compile(
    r"(abort|begin|commit|deallocate|discard|end|reindex|release|rollback|savepoint|start|vacuum)\b"
    r"|set\s+(constraints|local|transaction|session\s+characteristics)\b|.*\bconcurrently\b",
    re.IGNORECASE | re.DOTALL,
)
"""Statements that a surrounding transaction or savepoint would change."""
NEEDS_OWN_BLOCK = re.compile(r"(declare|lock|prepare)\b", re.IGNORECASE)
"""Statements that a savepoint does not change, but a surrounding transaction would."""
NEW_ROLE = re.compile(r"create\s+(?:role|user|group)\s+(\w+)", re.IGNORECASE)


@dataclass
class Answer:
    """An error if `state` is set, otherwise a result in text format."""

    state: str = ""
    message: str = ""
    tag: str = ""
    names: list[str] = field(default_factory=list)
    types: list[int] = field(default_factory=list)
    rows: list[list[str | None]] = field(default_factory=list)


def decode(value: bytes | None) -> str:
    return (value or b"").decode(errors="replace")


def answer_of(result: pq.abc.PGresult) -> Answer:
    if result.status == pq.ExecStatus.FATAL_ERROR:
        state = decode(result.error_field(pq.DiagnosticField.SQLSTATE))
        return Answer(state or NO_ANSWER, decode(result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY)))
    columns = range(result.nfields)
    values = ((result.get_value(row, column) for column in columns) for row in range(result.ntuples))
    return Answer(
        tag=decode(result.command_status),
        names=[decode(result.fname(column)) for column in columns],
        types=[result.ftype(column) for column in columns],
        rows=[[None if value is None else decode(value) for value in row] for row in values],
    )


class Session:
    """A connection that uses the simple query protocol, and reconnects if the server stops answering."""

    def __init__(self, dsn: str) -> None:
        self.dsn = dsn
        self.connect()

    def connect(self) -> None:
        self.connection = psycopg.connect(self.dsn, autocommit=True)
        self.connection.execute(f"SET statement_timeout = '{STATEMENT_TIMEOUT_S}s'")

    def close(self) -> None:
        self.connection.close()

    @property
    def status(self) -> int:
        return self.connection.pgconn.transaction_status

    def ask(self, sql: str, copy_data: str = "") -> Answer:
        try:
            answer = self.exchange(sql, copy_data)
        except (psycopg.OperationalError, TimeoutError) as error:
            answer = Answer(NO_ANSWER, str(error))
        if answer.state == NO_ANSWER:
            self.close()
            self.connect()
        return answer

    def exchange(self, sql: str, copy_data: str) -> Answer:
        link, answer = self.connection.pgconn, Answer()
        link.nonblocking = 0
        link.send_query(sql.encode())
        deadline = time.monotonic() + ANSWER_TIMEOUT_S
        while True:
            if link.is_busy():
                if not select.select([link.socket], [], [], max(deadline - time.monotonic(), 0))[0]:
                    raise TimeoutError(f"no answer within {ANSWER_TIMEOUT_S} s")
                link.consume_input()
            elif (result := link.get_result()) is None:
                return answer
            elif result.status == pq.ExecStatus.COPY_IN:
                link.put_copy_data(copy_data.encode())
                link.put_copy_end()
            else:
                answer = answer_of(result)


class Pair:
    """A session on PostgreSQL and one on exdbsql."""

    def __init__(self, reference: Session, actual: Session) -> None:
        self.sessions = reference, actual
        self.roles: list[str] = []

    def ask(self, sql: str, copy_data: str = "") -> list[Answer]:
        return [session.ask(sql, copy_data) for session in self.sessions]

    def run(self, sql: str, copy_data: str = "") -> list[Answer]:
        """Return both answers. The statement keeps its effects only if both servers accept it."""
        idle = self.sessions[0].status == pq.TransactionStatus.IDLE
        if NEEDS_NO_BLOCK.match(sql) or (idle and NEEDS_OWN_BLOCK.match(sql)):
            answers = self.ask(sql, copy_data)
            if len({session.status for session in self.sessions}) > 1:
                self.ask("ROLLBACK")
            return answers
        self.ask("BEGIN" if idle else "SAVEPOINT regress_guard")
        answers = self.ask(sql, copy_data)
        if any(answer.state for answer in answers):
            self.ask("ROLLBACK" if idle else "ROLLBACK TO regress_guard; RELEASE regress_guard")
            return answers
        self.roles += NEW_ROLE.findall(sql)[:1]
        ends = self.ask("COMMIT" if idle else "RELEASE regress_guard")
        return [end if end.state else answer for answer, end in zip(answers, ends, strict=True)]


@contextmanager
def in_new_databases(reference_dsn: str, actual_dsn: str) -> Iterator[Pair]:
    """Yield a pair in new databases. Afterwards, drop them and the roles that the pair created."""
    database = f"regress_{os.getpid()}"
    with ExitStack() as stack:

        def session(dsn: str) -> Session:
            opened = Session(dsn)
            stack.callback(opened.close)
            return opened

        owners = Pair(session(reference_dsn), session(actual_dsn))
        owners.ask("SET statement_timeout = 0")
        for answer in owners.ask(f"CREATE DATABASE {database}"):
            if answer.state:
                raise RuntimeError(f"cannot create the database {database}: {answer.message}")
        pair = Pair(*(session(make_conninfo(dsn, dbname=database)) for dsn in (reference_dsn, actual_dsn)))
        try:
            yield pair
        finally:
            for opened in pair.sessions:
                opened.close()
            owners.ask(f"DROP DATABASE {database} WITH (FORCE)")
            for role in pair.roles:
                owners.ask(f"DROP ROLE IF EXISTS {role}")
