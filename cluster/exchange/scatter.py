"""The origin of a scatter. coordinator.py describes the protocol."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any

from exdbsql.cluster.exchange import frames, tasks
from exdbsql.cluster.exchange.operations import Operation, count_unknown
from exdbsql.cluster.state_machine import Vector
from exdbsql.schema.distribution.knowledge import Knowledge, is_site_filter
from exdbsql.schema.distribution.shipment import Phase, Progress, TableShipment
from exdbsql.schema.errors import ClusterError, CommitOutcomeUnknownError, Error, ProtocolError
from exdbsql.schema.threads.steps import BLOCKED, Steps


class Scatter(Operation):
    """Push to several targets; the verdict is the log's."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._waiting: dict[int, dict[str, Vector]] = {}  # targets whose stream has not begun, with their vectors
        self._streams = 0
        self._progress: dict[int, Progress] = {}
        self._asked = set(self.nodes)  # vectors not told yet
        self._unprepared: set[int] = set()
        self._targets: set[int] = set()  # what was shipped to, and has not told that it finished
        self._deciding = False
        self._committed = False
        self._awaits_targets = True

    def start(self) -> None:
        for node in self.nodes:
            self._send(node, frames.ASK_VECTORS, list(self._vectors))

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if step == frames.VECTORS and sender in self._asked and fields:
            self._asked.discard(sender)
            self._ship(sender, frames.vectors_from_wire(fields[0]))
        elif step == frames.PREPARED and sender in self._unprepared and fields:
            self._unprepared.discard(sender)
            self._progress[sender] = Progress(Phase.APPLYING, 0, self._progress[sender].total)
            for table, count in frames.counts_from_wire(fields[0]).items():
                if count:
                    self._report.taken[table, self.node_id, sender] = count
            warnings = self._report.replaced, self._report.quarantined, self._report.overruled
            for counts, sent in zip(warnings, fields[1:], strict=False):
                counts.update({(table, sender): count for table, count in frames.counts_from_wire(sent).items()})
        elif step == frames.PROGRESS and sender in self._progress:
            reported = frames.progress_from_wire(fields)
            self._progress[sender] = reported._replace(total=reported.total or self._progress[sender].total)
        elif step == frames.FAILED and not self._deciding and sender in self.nodes and fields:
            raise frames.error_from_wire(fields[0], sender)
        elif step == frames.FINISHED and self._deciding:
            self._targets.discard(sender)
            self._report.unconfirmed.discard(sender)
        elif step == frames.FINISHED and sender in self._targets and fields == [False]:  # it had waited too long
            self.verdict(False)
        else:
            raise ProtocolError(f"unexpected exchange step {step}")
        self._go_on()

    def progress(self) -> Progress:
        """The progress of the slowest target."""
        return min((self._progress[target] for target in list(self._targets)), default=super().progress())

    def idle_result(self) -> object:
        """The rows for a confined site also depend on its policies."""
        return None if self._progress or self._store.is_confined(self.nodes[0]) else True

    def _ship(self, target: int, known: Mapping[str, Vector]) -> None:
        """Begin to send. A large shipment waits for all vectors, so that targets which lack the same can share it."""
        own = self._store.vectors(list(self._vectors))
        self._waiting[target] = {table: known.get(table, {}) for table in own}
        if self._store.is_confined(target):
            self._streams += 1
            self._run(self._stream([target], self._waiting.pop(target)))
        elif self._asked and count_unknown(self._store, target, self._waiting[target], self._filters) > tasks.TURN_ROWS:
            return
        lacks = {
            node: vectors if self._filters else {table: _common(vectors[table], own[table]) for table in own}
            for node, vectors in self._waiting.items()
        }
        while self._waiting and not self.ended:
            wanted = lacks[next(iter(self._waiting))]
            group = [node for node in self._waiting if lacks[node] == wanted]
            for node in group:
                del self._waiting[node]
            self._streams += 1
            self._run(self._stream(group, wanted))

    def _stream(self, group: list[int], known: Mapping[str, Vector]) -> Steps[None]:
        sent, total = 0, count_unknown(self._store, group[0], known, self._filters)
        begun = set[str]()  # These tables need their last piece.
        with closing(self._host.read_changes(group[0], self.name, known, self._filters)) as pieces:
            for piece in pieces:
                if piece is None:
                    yield BLOCKED
                elif piece.changes or piece.table in begun or _adds_knowledge(piece, known[piece.table]):
                    begun.add(piece.table)
                    frame, cost = frames.shipment_frame(self.name, piece)
                    sent += frames.rows_in(piece)
                    for target in group:
                        self._progress[target] = Progress(Phase.TRANSFERRING, sent, max(sent, total))
                        self._targets.add(target)
                        self._count_travelled(piece, self.node_id, target)
                        self._send(target, frames.SHIPMENT, *frame[3:])
                    yield cost
                    while piece.more and any(self._host.is_congested(target, self.name) for target in group):
                        yield BLOCKED
                elif piece.more:  # A filter has excluded all its rows.
                    yield tasks.TURN_ROWS
        for target in group:
            if target in self._targets:
                self._unprepared.add(target)
                self._send(target, frames.SHIPPED, self._keep)
        self._streams -= 1
        self._go_on()

    def _go_on(self) -> None:
        if self._asked or self._waiting or self._streams or self._unprepared or self.ended:
            return
        if self._deciding:
            if self._committed and not (self._targets and self._awaits_targets):
                self._report.unconfirmed.update(self._targets)
                self.finish(self._report)
        elif not self._targets:
            self.finish(self._report)
        else:
            self._deciding = True
            self._host.propose_verdict(self.name, True, self._decided)

    def _decided(self, result: object) -> None:
        if isinstance(result, bool):
            self.verdict(result)
        elif isinstance(result, CommitOutcomeUnknownError):  # the targets learn the verdict from the log
            self.finish(result)
        elif isinstance(result, Error):  # surely not in the log, and never will be
            self._deciding = False
            self.fail(result)

    def verdict(self, commit: bool) -> None:
        if not commit:
            self._cancel()  # for targets that prepare only after the verdict
            self.finish(
                ClusterError(
                    "no rows were applied: a node lost its connection to this node and aborted the operation",
                    retryable=True,
                )
            )
        else:
            self._committed = True
            self._go_on()

    def cancel(self, reason: Error) -> None:
        if self._deciding:
            self._stop_waiting()
        else:
            super().cancel(reason)

    def _stop_waiting(self) -> None:
        """End as soon as the verdict is known. The targets learn it from the log."""
        self._awaits_targets = False
        self._go_on()

    def give_up(self) -> None:
        if not self._deciding:
            super().give_up()
        elif self._committed:
            self._stop_waiting()

    def stop(self) -> None:
        if self._committed:
            self._stop_waiting()
        elif self._deciding:
            self.finish(
                ClusterError(
                    "this node stopped or left its cluster before it learned whether the shipped rows were applied",
                    hint="Repeat the operation when the node is back. It ships only the missing rows.",
                    retryable=True,
                )
            )
        super().stop()

    def lost(self, node_id: int) -> None:
        if not self._deciding:
            super().lost(node_id)
            return
        if node_id in self._targets:  # it learns the verdict from the log
            self._targets.remove(node_id)
            self._report.unconfirmed.add(node_id)
        self._go_on()

    def fail(self, error: Error) -> None:
        if self.ended or self._deciding:
            return
        self._cancel()
        self.finish(error)

    def _cancel(self) -> None:
        for target in self._targets:
            self._host.send_bulk(target, frames.frame(frames.CANCEL, self.name))


def _common(vector: Vector, own: Vector) -> Vector:
    """What `vector` knows of the changes that `own` covers."""
    known = Knowledge.of(vector)
    if known.is_partial:
        return known
    ours, theirs = Knowledge.of(own).bound, known.bound
    return {**ours, **{origin: heard for origin, last in ours.items() if (heard := theirs.get(origin, 0)) < last}}


def _adds_knowledge(piece: TableShipment, known: Vector) -> bool:
    """A target must also hear of evicted changes that it has missed, so that it reports them."""
    own, theirs = Knowledge.of(piece.vector), Knowledge.of(known)
    if not theirs.is_partial and own.bound.items() <= theirs.bound.items():
        return False
    if is_site_filter(piece.row_filter) and not own.bookmarks.items() <= theirs.bookmarks.items():
        return True
    if own.limits.keys() & theirs.limits.keys():  # The target has entries that this node has retracted.
        return True
    has_missed = any(counter > theirs.bound.get(origin, 0) for origin, counter in own.evicted.items())
    return has_missed or not own.held <= theirs.under(piece.row_filter)
