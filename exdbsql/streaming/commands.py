"""The commands of a replication connection (PostgreSQL's manual, section 55.4)."""

import re
from typing import Final

from exdbsql.commands.syntax.control import Modes
from exdbsql.extensions.pg_lsn.types import Lsn
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.schema.isolation.isolation_levels import REPEATABLE_READ
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.types.utility_reader import UtilityReader
from exdbsql.streaming.plugin import Options
from exdbsql.streaming.sender import Sender
from exdbsql.streaming.slots import SessionSlots, lsn_of

WORDS: Final = (
    *("IDENTIFY_SYSTEM", "CREATE_REPLICATION_SLOT", "DROP_REPLICATION_SLOT", "START_REPLICATION"),
    *("ALTER_REPLICATION_SLOT", "BASE_BACKUP", "READ_REPLICATION_SLOT", "TIMELINE_HISTORY", "UPLOAD_MANIFEST"),
)
_OLD_OPTIONS: Final = {
    "export_snapshot": ("snapshot", "export"),
    "noexport_snapshot": ("snapshot", "nothing"),
    "use_snapshot": ("snapshot", "use"),
    "two_phase": ("two_phase", "on"),
}
_LSN: Final = re.compile(r"(?<=\s)([0-9A-Fa-f]{1,8})/([0-9A-Fa-f]{1,8})\b")


def _option(reader: UtilityReader) -> tuple[str, str | None]:
    return reader.label(), None if reader.next_is(",") or reader.next_is(")") else reader.take().value


def _options(reader: UtilityReader) -> Options:
    pairs = reader.in_parentheses(_option) if reader.next_is("(") else []
    while word := reader.accept_one_of(*_OLD_OPTIONS):
        pairs.append(_OLD_OPTIONS[word])
    reader.expect_end()
    return Options(pairs)


def _physical() -> NotSupportedError:
    return NotSupportedError("physical replication is not supported", hint="Use a logical slot, or add a node.")


class Commands:
    """Executes the commands of one connection.

    Attributes:
        is_exporting: whether the session's transaction only holds an exported snapshot, until the next command.
    """

    def __init__(self, slots: SessionSlots) -> None:
        self._slots, self._session = slots, slots.session
        self.is_exporting = False

    def run(self, word: str, text: str, encoding: str) -> dict[str, str | int | None] | Sender:
        """Return the command's row, which may be empty, or its stream."""
        self._session.block.check_not_failed()
        self._slots.require_attribute()
        if word == "START_REPLICATION":
            return self._start(text, encoding)
        reader, slots = UtilityReader(text, tokenize(text)), self._slots
        if reader.accept("create_replication_slot"):
            return self._create(reader)
        if reader.accept("drop_replication_slot"):
            name, waits = reader.label(), reader.accept("wait")
            reader.expect_end()
            slots.drop(name, waits)
            return {}
        if reader.accept("identify_system"):
            reader.expect_end()
            lsn, database = lsn_of(slots.newest(of_node=slots.follows_node)), self._session.database_name
            return {"systemid": slots.keeper.cluster, "timeline": 1, "xlogpos": str(lsn), "dbname": database}
        raise NotSupportedError(f"{word} is not supported")

    def _start(self, text: str, encoding: str) -> Sender:
        found = _LSN.search(text)  # SQL has no such token.
        text = _LSN.sub(lambda lsn: "/".ljust(len(lsn[0])), text, 1)
        reader = UtilityReader(text, tokenize(text))
        if not (reader.accept("start_replication", "slot") and (name := reader.label()) and reader.accept("logical")):
            raise _physical()
        if found is None or not reader.accept("/"):
            raise reader.error(expected="an LSN")
        self._require(not self._session.block.is_open, "START_REPLICATION cannot run inside a transaction block")
        return Sender(self._slots, name, Lsn(int(found[1], 16) << 32 | int(found[2], 16)), _options(reader), encoding)

    def _create(self, reader: UtilityReader) -> dict[str, str | int | None]:
        name, is_temporary, block = reader.label(), reader.accept("temporary"), self._session.block
        if reader.expect_one_of("logical", "physical") == "physical":
            raise _physical()
        plugin, options = reader.label(), _options(reader)
        snapshot, two_phase = (
            options.choice("snapshot", ("export", "use", "nothing"), "export"),
            options.flag("two_phase"),
        )
        options.flag("failover")  # A slot of the cluster always fails over.
        options.refuse_rest()
        if snapshot == "use":
            is_new = block.is_open and block.transaction is None and not block.has_savepoints
            rule = "SNAPSHOT 'use' must be the first command of a REPEATABLE READ transaction"
            self._require(is_new and block.modes.isolation == REPEATABLE_READ, rule)
        elif snapshot == "export":
            self._require(not block.is_open, "SNAPSHOT 'export' cannot run inside a transaction block")
            block.begin(Modes(isolation=REPEATABLE_READ, read_only=True))
            self.is_exporting = True
        ((_, lsn),) = self._slots.create(
            name, plugin, is_temporary, two_phase, bool if snapshot == "nothing" else block.enter
        )
        if snapshot != "nothing" and self._session.database.replication is not None:
            block.enter().streamed_kinds = frozenset(
                kind for kind in TableKind if (kind is TableKind.REPLICATED) != self._slots.follows_node
            )
        exported = self._session.snapshots.export() if self.is_exporting else None
        return {"slot_name": name, "consistent_point": str(lsn), "snapshot_name": exported, "output_plugin": plugin}

    @staticmethod
    def _require(holds: bool, rule: str) -> None:
        if not holds:
            raise OperationalError(rule, sqlstate=sqlstate.ACTIVE_SQL_TRANSACTION)
