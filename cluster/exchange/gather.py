"""The origin of a gather. coordinator.py describes the protocol."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.operations import Operation, prepare_complete
from exdbsql.cluster.exchange.site_buffers import SiteBuffer
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import RELOAD, Condition, Phase, Progress, ScratchMap, TableShipment
from exdbsql.schema.errors import Error, ProtocolError, invalid_option
from exdbsql.schema.threads.steps import Steps


class Gather(Operation):
    """Pull from several sources, one after the other; the verdict is this node's own."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._left = sorted(self.nodes, key=self._store.is_confined)  # A site's change may build on a voter's row.
        self._reader = frames.ShipmentReader(self._store.map_on_disk)
        self._shipped: list[tuple[int, frames.ShipmentReader]] = []
        self._announced = 0  # the rows that the current source will send, if they are many
        self._prepared = self._committed = False

    def start(self) -> None:
        # A site's shipment counts only for its new changes, so a reload would take its other rows for absent.
        if self._keep == RELOAD and (len(self._left) > 1 or self._store.is_confined(self._left[0])):
            raise invalid_option("RELOAD takes the rows of one node, which cannot be a confined site")
        self._ask_next()

    def _ask_next(self) -> None:
        """Ask the next source for what neither this node nor the earlier sources cover."""
        covered = {table: Knowledge.of({} if self._keep == RELOAD else one) for table, one in self._vectors.items()}
        for source, reader in self._shipped:
            for table, theirs in reader.vectors.items() if self._ships_all(source) else ():
                covered[table] |= theirs.passed_on(self._filters.get(table))
        self._reader, self._announced = self._host.reader(self._left[0]), 0
        self._send(self._left[0], frames.WANT, frames.vectors_to_wire(covered), *frames.filters_to_wire(self._filters))

    def _ships_all(self, source: int) -> bool:
        """The vector of a confined site proves nothing, and such a site gets only a part of a voter's rows."""
        return not any(map(self._store.is_confined, (source, self.node_id)))

    def progress(self) -> Progress:
        if self._left:
            return Progress(Phase.TRANSFERRING, self._reader.count, self._announced)
        found = self._store.progress(self.name) or Progress(Phase.APPLYING if self._committed else Phase.MERGING)
        return found._replace(total=found.total or sum(reader.count for _, reader in self._shipped))

    def idle_result(self) -> object:
        """A confined site gets no bookmark, or a new one each time, if the passing of time can change its rows.

        The bookmark of a table that nobody has written is new each time too, because the site does not store it.
        """
        ((source, reader),) = self._shipped
        vectors = reader.vectors.values() if self._store.is_confined(self.node_id) else ()
        bookmarks = [one.bookmarks.get(source) for one in vectors if one.bound]
        return None if reader.count or None in bookmarks else (True, bookmarks)

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if not self._left or sender != self._left[0]:
            raise ProtocolError(f"unexpected exchange step {step}")
        if step == frames.SHIPMENT:
            self._reader.take(fields)
            if fields[0] not in self._vectors:
                raise ProtocolError("a node shipped a table that was not asked for")
        elif step == frames.PROGRESS:
            self._announced = frames.progress_from_wire(fields).total
        elif step == frames.FAILED and fields:
            raise frames.error_from_wire(fields[0], sender)
        elif step == frames.SHIPPED:
            self._take(sender)
        else:
            raise ProtocolError(f"unexpected exchange step {step}")

    def _take(self, source: int) -> None:
        self._shipped.append((source, self._reader))
        self._left.pop(0)
        if self._left:
            self._ask_next()
        else:
            self._run(self._prepare())

    def _prepare(self) -> Steps[None]:
        """Prepare the rows of all sources as one operation, so that they become visible together."""
        later = yield from self._later_changes()
        shipped = [
            (source, reader if isinstance(reader, SiteBuffer) else self._pieces(place, later))
            for place, (source, reader) in enumerate(self._shipped)
        ]
        self._prepared = True
        taken = yield from prepare_complete(self._store, self.name, self._vectors, shipped, self._keep)
        for (source, reader), counts in zip(self._shipped, taken, strict=True):
            if isinstance(reader, SiteBuffer):
                self._report.travelled.update(
                    {(table, source, self.node_id): n for table, n in reader.counts.items() if n}
                )
                reader.clear()
            self._report.taken.update({(table, source, self.node_id): n for table, n in counts.items() if n})
        report, store = self._report, self._store
        for warned, count in (
            (report.replaced, store.replaced),
            (report.quarantined, store.quarantined),
            (report.overruled, store.overruled),
        ):
            warned.update({(table, self.node_id): rows for table, rows in count(self.name).items()})
        self._committed = True
        self._run(self._commit(), is_cancellable=False)

    def _later_changes(self) -> Steps[dict[tuple[int, str], ScratchMap]]:
        """By place of the source and table, the dots by key of each shipment that may supersede rows of an earlier one."""
        found: dict[tuple[int, str], ScratchMap] = {}
        for place, (source, reader) in enumerate(self._shipped[1:], 1):
            for table, vector in reader.vectors.items() if self._ships_all(source) else ():
                new = vector.held - Knowledge.of(self._vectors[table]).under(self._filters.get(table))
                bounds = (earlier.vectors.get(table, Knowledge()).bound for _, earlier in self._shipped[:place])
                if any(new & DotSet.up_to(bound) for bound in bounds):
                    on_disk = self._store.map_on_disk(table, reader.cost)
                    found[place, table] = {} if on_disk is None else on_disk
                    for changes in reader.peek(table):
                        found[place, table].update(
                            zip(changes.keys, zip(changes.origins, changes.counters, strict=True), strict=True)
                        )
                        yield len(changes)
        return found

    def _pieces(self, place: int, later: Mapping[tuple[int, str], ScratchMap]) -> Iterator[TableShipment]:
        """One source's pieces, without the rows that a later source has seen and changed since.

        The later source was not asked for what the earlier ones cover, so the other direction does not occur.
        A complete shipment can still repeat a version.
        """
        source, reader = self._shipped[place]
        for piece in reader.shipments():
            self._count_travelled(piece, source, self.node_id)
            changes = piece.changes
            for (other, table), keys in later.items():
                if other > place and table == piece.table and keys:
                    seen = self._shipped[other][1].vectors[table].held
                    changes = [
                        one
                        for one in changes
                        if tuple(keys.get(one[0], one[2:4])) == one[2:4] or (one[2], one[3]) not in seen
                    ]
            yield replace(piece, changes=changes)

    def _commit(self) -> Steps[None]:
        try:
            yield from self._store.finish(self.name, True)
        finally:
            self._prepared = self._committed = False
        self.finish(self._report)

    def lost(self, node_id: int) -> None:
        if self._left:
            super().lost(node_id)

    def give_up(self) -> None:
        if self._left:
            super().give_up()

    def stop(self) -> None:
        if not self._committed:
            self._discard()
            super().stop()

    def fail(self, error: Error) -> None:
        if not (self.ended or self._committed):
            self._discard()
            self.finish(error)

    def _discard(self) -> None:
        self._tasks.cancel(self.name)
        for reader in (self._reader, *dict(self._shipped).values()):
            self._tasks.start(reader.discard())
        if self._prepared:
            self._prepared = False
            self._tasks.start(self._store.finish(self.name, False))
        elif self._left and (self._announced or self._store.is_confined(self.node_id)):  # A voter may await its keys.
            self._host.send_bulk(self._left[0], frames.frame(frames.CANCEL, self.name))


class GatherQuarantined(Gather):
    """Retries or discards quarantined changes. No other node takes part."""

    def __init__(
        self,
        conditions: Mapping[str, Condition | None],
        senders: Sequence[int] | None,
        forbidden: Collection[str],
        *arguments: Any,
    ) -> None:
        super().__init__(*arguments)
        self._conditions, self._senders, self._forbidden = conditions, senders, forbidden

    def start(self) -> None:
        self._prepared = True
        steps = self._store.prepare_quarantined(self.name, self._conditions, self._senders, self._keep, self._forbidden)
        self._run(self._resolve(steps))

    def _resolve(self, steps: Steps[tuple[dict[str, int], dict[str, int]]]) -> Steps[None]:
        resolved, kept = yield from steps
        self._report.resolved.update(resolved)
        self._report.kept.update(kept)
        self._committed = True
        self._run(self._commit(), is_cancellable=False)
