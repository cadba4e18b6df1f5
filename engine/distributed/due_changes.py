"""Asks for changes again (R10 in docs/internals/consensus.md).

A node keeps nothing of a row that it has evicted or that a filter excludes. If it has or gets an older version of that
row, it must hear of the newer one again. A new dot would achieve that, but where the newest change wins, it would also
beat later changes. The node therefore marks the old dot as *due*, until a shipment has *repeated* it.

A partial replica passes on a change without the earlier dots of its row. If a filter drops that change, an earlier
version can still arrive from another node. In any table, the receiver therefore marks the change as *relayed*. It is
due only from a sender without gaps or evictions, which also passes on the earlier dots.

In any table, a confined site also marks the versions that the hub has withdrawn, or that another voter's have displaced.
And it marks the old versions that one voter has delivered or withdrawn, until each other voter has examined them.
It marks the hidden versions of rows that it has changed as *unseen*, until the hub has judged its changes.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.distributed.prepared_exchange import Incoming
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet
from exdbsql.schema.distribution.knowledge import MAX_RANGES, RELAYED, UNSEEN, WITHDRAWN, Knowledge, unlisted_for
from exdbsql.schema.distribution.shipment import Change

_UNLISTED_RANGES: Final = 64


def note_repeated(incoming: Incoming, source: int, row_filter: str | None, shipped: Knowledge) -> None:
    """A shipment repeats the dots that were due at its request, as far as its source knows them."""
    for text, due in shipped.due.items():
        if text.startswith(RELAYED):
            if row_filter in (None, text.removeprefix(RELAYED)) and shipped.is_whole:
                incoming.repeated[text] = incoming.repeated.get(text, DotSet()) | (due & shipped.received)
        elif row_filter in (None, text) or (text == unlisted_for(source) and source in shipped.bookmarks):
            incoming.repeated[text] = incoming.repeated.get(text, DotSet()) | (due & shipped.offered)


def note_relayed(incoming: Incoming, own: Knowledge, row_filter: str, dropped: DotSet) -> None:
    """Mark the changes of a partial replica of which a filter keeps nothing.

    All dots from the last mark on are marked, and may travel once more. A node thus keeps one range for each origin.
    """
    if dropped:
        key = RELAYED + row_filter
        marked = own.due.get(key, NO_DOTS) | incoming.gained.due.get(key, NO_DOTS)
        last = DotSet.of(marked.of_origins(dropped.edges).bound.items())
        incoming.gained |= Knowledge(due={key: (dropped | last).widened(1)})


def request_newer(
    incoming: Incoming, others: Sequence[Incoming], row_filter: str | None, own: Knowledge, seen: DotSet, oldest: int
) -> None:
    """Mark the changes that may beat the rows just taken, whose least counter is `oldest`.

    The changes that their source has `seen` cannot. `others` are the other pending exchanges of the table.
    """
    forgotten = [(row_filter or "", own.received), *own.filtered.items()]
    forgotten += [item for other in others for item in other.gained.filtered.items()]
    for text, dots in forgotten:
        if due := dots - own.held - seen - DotSet.up_to(dict.fromkeys(dots.edges, oldest - 1)):
            # Without `evicted`, the union would drop the dots that an earlier source of this exchange holds.
            incoming.gained |= Knowledge(evicted=own.evicted, due={text: due})
            for other in others:
                other.repeated.pop(text, None)


def note_withdrawn(incoming: Incoming, own: Knowledge, removed: Sequence[Dot]) -> None:
    """Mark the received dots that a policy hides.

    Too many ranges would be widened, and bring back evicted rows. The further dots are *spared* instead (eviction.py).
    """
    if due := DotSet.of(removed) & own.received:
        united = due | own.due.get(WITHDRAWN, NO_DOTS) | incoming.gained.due.get(WITHDRAWN, NO_DOTS)
        if united == united.widened(MAX_RANGES):
            incoming.gained |= Knowledge(due={WITHDRAWN: due})
        elif dots := incoming.store.distributed:
            spared = dots.conflicts.spared_dots() | incoming.conflicts.spared_dots() | due
            incoming.conflicts.spared = dict(dots.conflicts.changes_to_spare(spared))


def note_unlisted(incoming: Incoming, own: Knowledge, source: int, dots: DotSet) -> None:
    """Mark old versions that a site has gained or lost through one voter. The other voters would not ask about them."""
    for key in map(unlisted_for, own.bookmarks.keys() - {source}) if dots else ():
        united = dots | own.due.get(key, NO_DOTS) | incoming.gained.due.get(key, NO_DOTS)
        incoming.gained |= Knowledge(due={key: united.widened(_UNLISTED_RANGES)})


def note_first_delivery(incoming: Incoming, own: Knowledge, shipped: Knowledge) -> None:
    """Mark all dots for a voter's first delivery, unless that voter is the site's only source.

    A voter that gets a request from an empty site assumes that the site then has only the rows of this delivery.
    """
    if len(own.bookmarks.keys() | incoming.senders) > 1:
        heard = DotSet.up_to(own.bound) | DotSet.up_to(incoming.gained.bound) | DotSet.up_to(shipped.bound)
        for voter in incoming.senders - own.bookmarks.keys():
            incoming.gained |= Knowledge(due={unlisted_for(voter): heard})


def note_unseen(incoming: Incoming, dots: Sequence[Dot]) -> None:
    """Mark hidden versions, and the site's changes of their rows. `causality.without_unseen` reads the marks."""
    if dots:
        incoming.gained |= Knowledge(due={UNSEEN: DotSet.of(dots)})


def note_shipped(incoming: Incoming, own: Knowledge, voter: Knowledge, site: int) -> None:
    """Remove the marks of `note_unseen` if a voter has them all, and has no later change of the site in its quarantine."""
    unseen = own.due.get(UNSEEN)
    if unseen and unseen <= voter.received and site not in map(node_of, voter.gaps.edges):
        incoming.repeated[UNSEEN] = unseen


def note_returned(incoming: Incoming, own: Knowledge, delivered: Sequence[Change]) -> None:
    """Remove the marks of `note_withdrawn` and `note_unseen` from the versions that the hub shows again."""
    for key in own.due.keys() & {WITHDRAWN, UNSEEN}:
        shown = DotSet.of(filter(own.due[key].__contains__, (change[2:] for change in delivered)))
        incoming.repeated[key] = incoming.repeated.get(key, NO_DOTS) | shown
