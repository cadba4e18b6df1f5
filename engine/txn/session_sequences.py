"""The SQL functions nextval, currval, lastval and setval, and their session state.

Names use regclass syntax: ``seq``, ``"Seq"``, ``public.seq``.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import field
from itertools import islice
from random import Random
from typing import TYPE_CHECKING, Any, Final, Protocol

from exdbsql.engine.txn.sequences import Position, SequenceLog, SequenceValues, after_value
from exdbsql.schema.errors import OperationalError, ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean, fold, truncate_name
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.names.search_path import DEFAULT_PATH, SearchPath
from exdbsql.schema.model.objects.access import SUPERUSER, ObjectKey
from exdbsql.schema.model.objects.table import Sequence
from exdbsql.schema.sqlstate import (
    OBJECT_NOT_IN_PREREQUISITE_STATE,
    READ_ONLY_SQL_TRANSACTION,
    UNDEFINED_TABLE,
    WRONG_OBJECT_TYPE,
)
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import give_way, preempted

if TYPE_CHECKING:
    from exdbsql.engine.txn.routine_host import RoutineHost
    from exdbsql.engine.txn.row_locker import RowLocker
    from exdbsql.engine.txn.shared.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction


_MOST_CONSTANTS: Final = 1024

_BATCH_ROWS: Final = 1000


class SessionSettings(Protocol):
    """The settings of a session, as current_setting and set_config reach them. Names are in lower case."""

    @property
    def is_restricted(self) -> bool:
        """Whether a security-restricted operation is running."""

    @property
    def state(self) -> object:
        """A value that equals an earlier one only if the settings and the current role are the same."""

    def get(self, name: str) -> str:
        """The value; ProgrammingError 42704 for an unknown name."""

    def set(self, name: str, value: str | None, local: bool) -> None:
        """Change the value; None restores the default."""

    def run_as[T](self, role: str, work: Callable[[], T], restricted: bool) -> T:
        """The session's part of `SessionValues.run_as`."""


class OrderedSource(Protocol):
    """Gives a session its sequence values in cluster-wide order."""

    def take(self, sequence: Sequence, most: int) -> range:
        """Up to `most` next values, or none if they must come from the node's block."""

    def expect(self, rows: int) -> None:
        """Note that the running statement is about to take a value for each of so many rows."""

    def discard(self, sequence_id: int) -> None:
        """Forget the values that the running statement has drawn in advance."""

    def position(self, sequence: Sequence) -> Position | None:
        """The leader's position of a sequence, or None if this node's must do."""


@lazy_dataclass(eq=False, repr=False)
class SessionValues:
    """The sequence values and settings that a session's statements can read.

    Attributes:
        by_id: the last value of each sequence.
        constants: the values of `keep_constants`, by key. They last until a setting or a role changes.
        ddl_results: while a command with event triggers runs, the dictionaries before and after each of its steps.
        current_user, session_user: the roles of the session.
        is_replica: whether ``session_replication_role`` is ``replica``.
        path: the database and search path of the session.
        last: the id of the sequence used last.
        locker: the session's row locks, if any.
        reserving: sets so many bytes aside for a block, or raises 53200. It is None without a limit on the process.
        check_rows: gets a table, a large write to it and its bytes, and raises 54000 for a row that is too large. It is
            None outside a cluster.
        lock_table: locks a table that a row of the running statement needs, if it takes locks. Its arguments are the
            store, the mode and the IDs to lock.
        host: runs the session's routines. It is None without a session.
        generator: that of ``random()``, once it is needed.
        setting_state: `SessionSettings.state` after the last change.
        settings: the session's settings, if any.
        work_memory: the bytes that a statement may take, or None.
    """

    by_id: dict[int, int] = field(default_factory=dict)
    current_user: str = SUPERUSER
    session_user: str = SUPERUSER
    path: SearchPath = DEFAULT_PATH
    constants: dict[object, tuple[Any, ...]] = field(default_factory=dict)
    setting_state: object = None
    generator: Random | None = None
    is_replica: bool = False
    last: int | None = None
    locker: RowLocker | None = None
    reserving: Callable[[int, str], AbstractContextManager[object]] | None = None
    check_rows: Callable[[Any, Any, int], None] | None = None
    lock_table: Callable[[Any, int, tuple[int, ...]], None] | None = None
    host: RoutineHost | None = None
    settings: SessionSettings | None = None
    work_memory: int | None = None
    ddl_results: list[Any] | None = None

    def run_as[T](self, role: str, work: Callable[[], T], *, restricted: bool = False) -> T:
        """Call `work` with `role` as the current user. All code that runs on behalf of another role goes through here.

        The session has only that role's privileges, and cannot set ``role`` or ``session_authorization``. Calls nest.
        `restricted` selects PostgreSQL's security-restricted operation, whose changes of settings are undone.
        """
        user = self.current_user
        try:
            self.current_user = role
            return work() if self.settings is None else self.settings.run_as(role, work, restricted)
        finally:
            self.current_user = user

    def draw(self, sequence: Sequence, values: SequenceValues, log: SequenceLog | None) -> int:
        """Take and record a value for nextval. The caller has checked the privilege, and has locked the sequence."""
        sequence_id, locker = sequence.id, self.locker
        if log is not None and locker is not None and locker.ordered and (taken := locker.ordered.take(sequence, 1)):
            value = taken[0]
        else:
            value = values.next(sequence, log)
        self.by_id[sequence_id] = value
        self.last = sequence_id
        return value

    def draw_many(self, sequence: Sequence, values: SequenceValues, log: SequenceLog | None, number: int) -> list[int]:
        """Like `number` calls of `draw`."""
        ordered = None if self.locker is None else self.locker.ordered
        take = values.next_many if log is None else None if ordered is None else ordered.take
        drawn: list[int] = []
        while rest := number - len(drawn):
            if take is None or not (taken := take(sequence, rest)):
                return drawn + [self.draw(sequence, values, log) for _ in range(rest) if not preempted or give_way()]
            drawn += taken
            self.by_id[sequence.id], self.last = taken[-1], sequence.id
        return drawn

    def random(self) -> float:
        """random(): at least 0, below 1."""
        if self.generator is None:
            self.generator = Random()
        return self.generator.random()

    def set_seed(self, seed: float) -> None:
        """setseed(). A rollback does not undo it."""
        self.generator = Random(seed)

    def set(self, sequence_id: int, value: int) -> None:
        """Set the result of currval."""
        self.by_id[sequence_id] = value

    def renumber(self, ids: dict[int, int]) -> None:
        """Follow uncommitted sequences to their new ids."""
        self.by_id.update({new: self.by_id.pop(old) for old, new in ids.items() if old in self.by_id})
        self.last = self.last and ids.get(self.last, self.last)

    def keep_constants(self, key: object, values: tuple[Any, ...]) -> tuple[Any, ...]:
        """Remember and return values that depend only on the roles and the custom settings."""
        if len(self.constants) >= _MOST_CONSTANTS:
            self.constants.clear()
        self.constants[key] = values
        return values

    def outdate_constants(self) -> None:
        """Invalidate the values that were computed from settings or roles."""
        self.constants.clear()
        self.setting_state = self.settings and self.settings.state

    def settings_changed(self) -> None:
        """Follow a change of the session's settings."""
        self.outdate_constants()
        self.is_replica = self.settings is not None and self.settings.get("session_replication_role") == "replica"

    def forget(self) -> None:
        """Discard the recorded values."""
        self.by_id.clear()
        self.last = None


NO_SESSION_VALUES: Final = SessionValues()
"""Stands for values of a transaction that has no session and has not called nextval."""


class Sequences:
    """The functions on sequences for one transaction."""

    __slots__ = ("_database", "_transaction")

    def __init__(self, database: EngineState, transaction: Transaction) -> None:
        self._database = database
        self._transaction = transaction

    def next(self, name: str, *, identity: bool = False) -> int:
        """nextval. The value of an `identity` column needs no privilege on the sequence.

        Raises:
            ProgrammingError: 42P01, no such sequence.
            OperationalError: 25006, the transaction is read-only.
            DataError: 2200H, the sequence is at its end.
        """
        sequence, values, log = self._source(name, identity)
        return self._transaction.given_values.draw(sequence, values, log)

    def next_many(self, number: int, name: str, *, identity: bool = False) -> list[int]:
        """The results of `number` calls of `next`, at least one."""
        return self._transaction.given_values.draw_many(*self._source(name, identity), number)

    def _source(self, name: str, identity: bool) -> tuple[Sequence, SequenceValues, SequenceLog | None]:
        """Find and lock a sequence, and check that the transaction may take its values."""
        sequence = self._find_locked(name)
        database, transaction = self._database, self._transaction
        if transaction.is_read_only:
            self._check_writable("nextval", sequence)
        own = None if transaction.temporary is None and transaction.catalog is None else self._own(sequence)
        values, log = (database.sequences, database.sequences_through) if own is None else (own, None)
        if not identity and transaction.given_values.current_user != SUPERUSER:
            self._require(sequence, "USAGE", "UPDATE")
        return sequence, values, log

    def expect(self, rows: int) -> None:
        """Announce that each of so many rows takes a value, so that one request can draw them all."""
        if (ordered := self._ordered) is not None:
            ordered.expect(rows)

    def batches[T](self, rows: Iterator[T]) -> Iterator[list[T]]:
        """Yield the rows in lists of a bounded length, and call `expect` before each."""
        count = 0
        while batch := list(islice(rows, _BATCH_ROWS)):
            count += len(batch)
            self.expect(count)
            yield batch

    @property
    def _ordered(self) -> OrderedSource | None:
        locker = self._transaction.given_values.locker
        return None if locker is None else locker.ordered

    def current(self, name: str) -> int:
        """currval; OperationalError 55000 if nextval was not called in the session."""
        sequence = self._find(name)
        self._require(sequence, "USAGE", "SELECT")
        value = self._transaction.given_values.by_id.get(sequence.id)
        if value is None:
            raise OperationalError(
                f'currval of sequence "{sequence.name}" is not yet defined in this session',
                sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            )
        return value

    def last(self) -> int:
        """lastval; OperationalError 55000 if nextval was not called in the session."""
        given = self._transaction.given_values
        sequence = next((one for one in self._transaction.dictionary.sequences.values() if one.id == given.last), None)
        if sequence is None:
            raise OperationalError(
                "lastval is not yet defined in this session", sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE
            )
        if given.current_user != SUPERUSER:
            self._require(sequence, "USAGE", "SELECT")
        return given.by_id[sequence.id]

    def set(self, name: str, value: int, is_called: bool = True) -> int:
        """setval; DataError 22003 for a value outside of the sequence's bounds."""
        sequence = self._find_locked(name)
        self._check_writable("setval", sequence)
        self._require(sequence, "UPDATE")
        upcoming = after_value(sequence, value, is_called=is_called)
        own = self._own(sequence)
        if own is None:
            if (ordered := self._ordered) is not None:
                ordered.discard(sequence.id)
            self._database.set_sequence(sequence.id, upcoming, upcoming - value)
        else:
            own.set(sequence.id, upcoming, upcoming - value)
        if is_called:
            self._transaction.given_values.set(sequence.id, value)
        return value

    def position(self, sequence: Sequence) -> tuple[int, bool]:
        """The arguments of a setval that continues the sequence."""
        own, ordered = self._own(sequence), self._ordered
        if own is not None:
            return own.last_value(sequence)
        return self._database.sequences.last_value(sequence, None if ordered is None else ordered.position(sequence))

    def continue_from(self, original: Sequence, copy: Sequence) -> None:
        """Give a sequence that the transaction has made the position of another. The caller checks privileges."""
        (value, is_called), own = self.position(original), self._own(copy)
        assert own is not None
        upcoming = after_value(copy, value, is_called=is_called)
        own.set(copy.id, upcoming, upcoming - value)

    def _require(self, sequence: Sequence, *privileges: str) -> None:
        user, key = self._transaction.given_values.current_user, ObjectKey("sequence", sequence.name)
        self._transaction.access_to(key.name).require_cached(user, key, *privileges)

    def _own(self, sequence: Sequence) -> SequenceValues | None:
        """The values of a sequence that the transaction itself has made or restarted."""
        for catalog in (self._transaction.temporary, self._transaction.catalog):
            if catalog is not None and sequence.id in catalog.own_sequences:
                return catalog.sequence_values
        return None

    def _check_writable(self, what: str, sequence: Sequence) -> None:
        if self._transaction.is_read_only and sequence.id > 0:
            raise OperationalError(
                f"cannot execute {what}() in a read-only transaction", sqlstate=READ_ONLY_SQL_TRANSACTION
            )

    def _find_locked(self, text: str) -> Sequence:
        """Find a sequence, and lock it if others can see it. DDL may have changed it by the end of a wait."""
        locker = self._transaction.given_values.locker
        while True:
            dictionary, catalog = self._database.dictionary, self._transaction.catalog
            sequence = self._find(text)
            if locker is None or not self._transaction.takes_locks:
                return sequence
            if sequence.id > 0 and (catalog is None or sequence.id < catalog.base.next_table_id):
                locker.lock_sequence(sequence.id)
            if self._database.dictionary is dictionary:
                return sequence

    def _find(self, text: str) -> Sequence:
        catalog, temporary = self._transaction.catalog, self._transaction.temporary
        dictionary = self._database.dictionary if catalog is None else catalog.dictionary
        name = plain_name(text)
        if temporary is not None and is_temporary_name(name):
            dictionary = temporary.dictionary
        if (sequence := dictionary.sequences.get(name)) is not None:
            return sequence
        if name in dictionary.relation_names():
            raise ProgrammingError(f'"{name}" is not a sequence', sqlstate=WRONG_OBJECT_TYPE)
        hint = did_you_mean(name, dictionary.sequences)
        raise ProgrammingError(f'relation "{name}" does not exist', sqlstate=UNDEFINED_TABLE, hint=hint)


@text_cache(1024)
def plain_name(text: str) -> str:
    """The name that a text means: folded unless quoted, ``public.`` taken away."""
    name = text.strip().removeprefix("public.").removeprefix('"public".')
    if len(name) > 1 and name[0] == name[-1] == '"':
        return truncate_name(name[1:-1].replace('""', '"'))
    return truncate_name(fold(name))
