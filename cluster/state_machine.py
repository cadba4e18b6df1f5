"""The interfaces through which the cluster uses the database.

The cluster treats commands and rows as opaque. :class:`StateMachine` applies the commands of the replicated log.
:class:`DistributedTables` holds the rows of DISTRIBUTED tables. Tests implement both with small models.
:class:`SequenceState` lets the leader give out the values of sequences. :class:`TablesWritten` describes a
command.
"""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from exdbsql.cluster.core.spool import Spool
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.shipment import Condition, Inventory, Progress, ScratchMap, TableShipment
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.schema.threads.steps import Steps

Vector = Mapping[int, int]
"""Version vector: origin node id -> up to which counter of that origin everything is here (no gaps below, R10)."""


class Origin(NamedTuple):
    """The unique identifier of a proposal (R4)."""

    node_id: int
    incarnation: int
    number: int


def transaction_id(origin: Origin) -> str:
    """The name of a proposal for users: node, incarnation in hex, number."""
    return f"{origin.node_id}-{origin.incarnation:x}-{origin.number}"


class Part:
    """What `StateMachine.apply` returns for a command that is a part of a transaction, and not one by itself."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "Part()"


class StateMachine(Protocol):
    """The replicated part of a database, as the log drives it. All calls come from one thread, in log order."""

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        """Apply one committed command; the result must depend on the log up to `index` alone (R2).

        A command that is void (a lost conflict, a broken constraint) returns the error as a value; it never raises.
        """

    def use_level(self, level: int) -> None:
        """Set the feature level (:mod:`exdbsql.cluster.features`) that is active for the following commands."""

    def snapshot(self) -> Iterator[bytes]:
        """The state at the last applied index as chunks of bounded size; later applies do not disturb the iteration."""

    def local_snapshot(self) -> Iterator[bytes]:
        """Like `snapshot`, for this node's checkpoint. It may refer to local files, so it is never sent to a peer."""

    def new_spool(self) -> Spool:
        """A spool for the chunks of an arriving snapshot. It changes no state, and `restore` takes what it gives.

        It may decode and store each chunk at once, and give only a reference to the result.
        """

    def restore(self, chunks: Iterator[bytes]) -> None:
        """Replace the replicated state, and the certification memory (R3), by a snapshot's.

        Atomic: on error nothing changed.
        """

    def dictionary_text(self) -> str:
        """The dictionary as canonical DDL text; nodes compare it when they meet."""

    def dictionary_difference(self, other: str, sides: Sides) -> list[str]:
        """What differs between this dictionary and another node's text, a line each; empty when they agree.

        `sides`: where the two are, in words.
        """


class TablesWritten(Protocol):
    """Lets a current read pass the commands that it cannot see (R12). Any thread may call."""

    def __call__(self, command: bytes, /) -> Collection[int] | None:
        """The ids of the tables whose rows a command may change, or None if it may change more, such as a definition."""


Position = tuple[int, int | None]
"""The next value, and its distance from the last one. The distance is 0 if there is none, and None if it is unknown."""


@dataclass(frozen=True, slots=True)
class Reservation:
    """The outcome of a log entry that takes values. Only the store interprets the fields after `values`."""

    sequence_id: int
    values: range
    version: int
    distance: int | None = field(repr=False)
    generation: object = field(repr=False)


class SequenceState(Protocol):
    """The sequences of the replicated state machine."""

    def reserving(self, sequence_id: int, number: int) -> bytes:
        """The command that takes at most `number` values. Its outcome is a `Reservation` or an error."""

    def returning(self, reservation: Reservation, used: int) -> bytes | None:
        """The command that returns all but the first `used` values, or None if the log cannot have it."""

    def is_current(self, reservation: Reservation) -> bool:
        """Whether the sequence has been neither set nor altered since the reservation."""

    def position(self, sequence_id: int, reservation: Reservation | None, used: int) -> Position | None:
        """The position after all values that any node can have given, or None at the sequence's start."""

    def may_change(self, command: bytes) -> bool:
        """Whether a command may affect a sequence."""


class DistributedTables(Protocol):
    """The DISTRIBUTED tables of one node. Calls come from the listener's thread."""

    def vectors(self, tables: Sequence[str]) -> Mapping[str, Vector]:
        """The version vector or `Knowledge` of each table.

        Raises:
            ProgrammingError: a table is unknown or not DISTRIBUTED.
        """

    def distributed_tables(self) -> dict[str, int]:
        """The ids of all DISTRIBUTED tables by name, in order of creation. Any thread may call."""

    def count_unknown_to(self, table: str, vector: Vector, row_filter: str | None = None) -> int:
        """The number of rows and tombstones that `vector` does not cover. Any thread may call."""

    def read_changes(self, wanted: Mapping[str, Vector], filters: Mapping[str, str]) -> Generator[TableShipment | None]:
        """Yield the changes that each table's vector does not cover, from one snapshot. None means: ask again later."""

    def is_confined(self, node_id: int) -> bool:
        """Whether a node is or was a confined site. `prepare` then judges its rows as its role's."""

    def deliver(
        self,
        site: int,
        wanted: Mapping[str, Vector],
        filters: Mapping[str, str],
        keys_of: Callable[[str, DotSet], Iterable[TableShipment] | None],
    ) -> Generator[TableShipment | None]:
        """Like `read_changes`, for a confined site. `keys_of` asks it to `read_keys`, and gives None until they are here."""

    def read_keys(self, table: str, skipped: DotSet) -> Generator[TableShipment | None]:
        """Like `read_changes`, for the keys of a table whose dots are not `skipped`, without rows."""

    def map_on_disk(self, table: str, cost: int) -> ScratchMap | None:
        """Return an empty map on disk, or None if a shipment of `cost` narrow rows for this table stays in memory."""

    def free_disk_bytes(self) -> int:
        """The free space for the maps of `map_on_disk`."""

    def replaced(self, operation: str) -> dict[str, int]:
        """By table, the rows that a prepared operation replaces with writes to evicted keys, without the zeros."""

    def overruled(self, operation: str) -> dict[str, int]:
        """By table, the other rows that lose values in a prepared operation, without the zeros."""

    def progress(self, operation: str) -> Progress | None:
        """The progress of an operation between `prepare` and the end of `finish`. Any thread may call."""

    def prepare(
        self, operation: str, shipped: Sequence[tuple[int, Iterable[TableShipment]]], keep: str | None
    ) -> Steps[list[dict[str, int]]]:
        """Validate the incoming rows by R10 and every constraint, and reserve their keys until the verdict.

        A caller that abandons the steps must call `finish` too.

        Args:
            operation: its name.
            shipped: by source, what it shipped; one after the other is taken in.
            keep: "source" or "target": whose row stays where both sides changed it; None: refuse.

        Returns:
            By source, how many rows each table will take.

        Raises:
            ConflictError: a row was changed on both sides (not retryable), or is being changed; names table, key and
                node. The table has another form here.
            IntegrityError: a row would break a constraint here.
        """

    def keep(self, operation: str) -> Steps[bool]:
        """Make a prepared operation durable, on a durable node, before it is acknowledged to its origin.

        Returns:
            False where that cannot be at the moment, and is to be asked for again.

        Raises:
            OperationalError: the disk refuses.
        """

    def kept(self) -> Mapping[str, int]:
        """The operations that are prepared here and will be in the node's next incarnation, and the origin of each.

        None in memory.
        """

    def finish(self, operation: str, commit: bool) -> Steps[None]:
        """The verdict for a prepared operation: apply its rows, visible all at once, and merge the vectors, or drop it.
        Unknown: ignored.

        Raises:
            OperationalError: the disk refuses the rows. What is kept stays prepared.
        """

    def record_abandoned_dots(self) -> None:
        """Record some of the dots that an interrupted large commit has left. Called ten times a second."""

    def has_tombstones(self, table: str) -> bool:
        """Whether deleted rows of a table are remembered. Cheap."""

    def inventories(self, tables: Sequence[str]) -> Steps[dict[str, Inventory]]:
        """What this node has of each table, as of the last step. Raises as `vectors`."""

    def sweep(
        self, table: str, asked_at: Vector, members: Mapping[int, Inventory | None], neighbours: Collection[int]
    ) -> Steps[None]:
        """Forget the tombstones that no member needs.

        Args:
            table: its name.
            asked_at: this node's vector before it asked.
            members: the answer of every other member, or None.
            neighbours: the members that this node keeps links with.
        """

    @property
    def is_durable(self) -> bool:
        """Whether the rows survive a restart."""

    def sync_receipts(self, needs_disk: bool) -> None:
        """Make the inventories durable before another node evicts rows. Raises an Error if that is impossible."""

    def quarantined(self, operation: str) -> dict[str, int]:
        """By table, the changes that a prepared operation sets aside, without the zeros."""

    def prepare_quarantined(
        self,
        operation: str,
        conditions: Mapping[str, Condition | None],
        senders: Collection[int] | None,
        keep: str | None,
        forbidden: Collection[str],
    ) -> Steps[tuple[dict[str, int], dict[str, int]]]:
        """Like `prepare`, for the quarantined changes that match now. With "discard" as `keep`, this node's rows win.

        A discard fails (42501) if deletes in a `forbidden` table wait for its changes.
        The steps count by table the changes that will leave the quarantine, and those that stay.
        """

    def plan_eviction(
        self, conditions: Mapping[str, Condition | None]
    ) -> Callable[[Mapping[int, Mapping[str, Inventory]]], Steps[tuple[dict[str, int], dict[str, int]]]]:
        """Bind conditions to the present tables.

        The result takes the inventories of the receivers, evicts, and counts the evicted and the kept rows by table.
        """
