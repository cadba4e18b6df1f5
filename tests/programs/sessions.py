"""A connection over PostgreSQL's protocol that gives comparable outcomes."""

import select
from dataclasses import dataclass, field

import psycopg
from psycopg.conninfo import conninfo_to_dict
from psycopg.pq import DiagnosticField, ExecStatus, TransactionStatus

TIMEOUT_S = 60
DATA = r" \data "
"""Separates COPY FROM STDIN from its lines, and these from each other."""


class Failure(Exception):
    """A fault of exdbsql. A shrunk program must fail with the same `kind`."""

    def __init__(self, kind, detail=""):
        super().__init__(f"{kind}\n{detail}".strip())
        self.kind = kind


@dataclass
class Outcome:
    """The result of a statement. The tag includes the row count. The rows are sorted, and their values are text."""

    sqlstate: str = ""
    tag: str = ""
    columns: tuple = ()
    rows: list = field(default_factory=list)
    message: str = field(default="", compare=False)

    def beside(self, other):
        """Describe this outcome, with the first rows that `other` lacks."""
        if self.sqlstate:
            return f"{self.sqlstate} {self.message}"
        others = set(other.rows)
        return f"{self.tag} {self.columns} {[row for row in self.rows if row not in others][:3]}"[:1000]


class Session:
    def __init__(self, address):
        options = f"-c TimeZone=UTC -c lock_timeout=20s {conninfo_to_dict(address).get('options', '')}"
        self.connection = psycopg.connect(address, autocommit=True, options=options.strip())
        self._libpq = self.connection.pgconn

    @property
    def is_idle(self):
        return self._libpq.transaction_status == TransactionStatus.IDLE

    @property
    def is_aborted(self):
        return self._libpq.transaction_status == TransactionStatus.INERROR

    def run(self, step):
        """Return the outcome of the last statement. Raises psycopg.OperationalError if the connection is lost."""
        statement, *lines = step.split(DATA)
        self.start(statement)
        return self.finish(lines)

    def start(self, statement):
        self._libpq.send_query(statement.encode())

    def has_answer(self):
        self._libpq.flush()
        self._libpq.consume_input()
        return not self._libpq.is_busy()

    def finish(self, lines=()):
        while (result := self._next_result()) is not None:
            last = result
            if result.status == ExecStatus.COPY_IN:
                self._libpq.put_copy_data("".join(f"{line}\n" for line in lines).encode())
                self._libpq.put_copy_end()
        return _outcome(last)

    def require(self, statement):
        """Return the rows of a statement that must succeed."""
        outcome = self.run(statement)
        if outcome.sqlstate:
            raise Failure(f"{outcome.sqlstate} outside the program", f"{statement}\n{outcome.message}")
        return outcome.rows

    def close(self):
        self.connection.close()

    def _next_result(self):
        libpq = self._libpq
        while (is_sending := libpq.flush()) or libpq.is_busy():
            if not any(select.select([libpq.socket], [libpq.socket] if is_sending else [], [], TIMEOUT_S)):
                raise Failure("no answer")
            libpq.consume_input()
        return libpq.get_result()


def _outcome(result):
    if result.status == ExecStatus.FATAL_ERROR:
        sqlstate = result.error_field(DiagnosticField.SQLSTATE) or b"08006"
        return Outcome(sqlstate.decode(), message=result.get_error_message())
    fields, value = range(result.nfields), result.get_value
    rows = sorted((tuple([value(row, column) for column in fields]) for row in range(result.ntuples)), key=repr)
    return Outcome("", result.command_status.decode(), tuple(map(result.fname, fields)), rows)
