"""Wraps the database's state machine to count remote transactions and to defer its reset.

A node that attaches again keeps its rows until the log delivers something. Only then is the state reset to that of the
first start. An attach that finds no cluster, or the wrong one, therefore loses nothing.
"""

from collections.abc import Callable, Iterator, Sequence

from exdbsql.cluster.core.spool import Spool
from exdbsql.cluster.state_machine import Origin, Part, SequenceState, StateMachine


class CountedMachine:
    """Passes everything on to a state machine.

    Attributes:
        committed: transactions of other nodes that were applied here.
        rolled_back: transactions of other nodes that were void.
        sequences: the state machine's sequences, if it has any.
        before_replacing: see `begin_anew`.
    """

    def __init__(
        self,
        node_id: int,
        machine: StateMachine,
        synchronised: Callable[[], object] = lambda: None,
        first_command: Callable[[], bytes | None] | None = None,
        sequences: SequenceState | None = None,
    ) -> None:
        """`synchronised` and `first_command` are called by `settle`; see ``ClusterNode``."""
        self.sequences = sequences
        self.committed = 0
        self.rolled_back = 0
        self._node_id = node_id
        self._machine = machine
        self._first_state: Sequence[bytes] | None = None
        self.before_replacing: Callable[[], None] = lambda: None
        self._synchronised = synchronised
        self._first_command = first_command
        self.use_level = machine.use_level
        self.dictionary_text = machine.dictionary_text
        self.dictionary_difference = machine.dictionary_difference

    @property
    def holds_its_log(self) -> bool:
        """Whether the state is of the log that the node follows now; false between `begin_anew` and the first entry."""
        return self._first_state is None

    def begin_anew(self, first_state: Sequence[bytes], before_replacing: Callable[[], None]) -> None:
        """Expect a different log. The state is replaced when that log first delivers data.

        Args:
            first_state: a snapshot of what a log from its beginning is applied to.
            before_replacing: called before the state is replaced, possibly several times. An Error keeps the state.
        """
        self._first_state = first_state
        self.before_replacing = before_replacing

    def go_on(self) -> None:
        """Expect the log that this state machine already follows."""
        self._first_state = None

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        """Apply one committed command."""
        if self._first_state is not None:
            self._begin()
        result = self._machine.apply(index, origin, command)
        if origin.node_id != self._node_id:
            if result is None or not isinstance(result, (Part, Exception)):
                self.committed += 1
            elif isinstance(result, Exception):
                self.rolled_back += 1
        return result

    def snapshot(self) -> Iterator[bytes]:
        """The state at the last applied index."""
        if self._first_state is not None:
            self._begin()
        return self._machine.snapshot()

    def local_snapshot(self) -> Iterator[bytes]:
        """The same state for this node's checkpoint."""
        if self._first_state is not None:
            self._begin()
        return self._machine.local_snapshot()

    def new_spool(self) -> Spool:
        """A spool for the chunks of an arriving snapshot."""
        return self._machine.new_spool()

    def restore(self, chunks: Iterator[bytes]) -> None:
        """Replace the state by a snapshot's."""
        if self._first_state is not None:
            self.before_replacing()
        self._machine.restore(chunks)
        self._first_state = None

    def settle(self) -> bytes | None:
        """Once the node is synchronised, reset to the initial state if the log delivered nothing.

        Later calls are cheap.

        Returns:
            The command that must be applied before the node is ready, or None.
        """
        if self._first_state is not None:
            self._begin()
        command = None if self._first_command is None else self._first_command()
        if command is None:
            self._synchronised()
        return command

    def _begin(self) -> None:
        assert self._first_state is not None
        self.before_replacing()
        self._machine.restore(iter(self._first_state))
        self._first_state = None
