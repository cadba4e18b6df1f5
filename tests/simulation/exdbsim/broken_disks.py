"""Rules of durable nodes broken on purpose, one at a time: what the simulator must find."""

from collections.abc import Iterator

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.phases import LEFT
from exdbsql.cluster.core.ready import Checkpoint, Ready, Save
from exdbsql.cluster.replica.replica import Replica


def sends_before_it_saves(replica: Replica) -> None:
    """What a turn promises comes to the disk with the next tick."""
    core, late = replica.core, list[tuple[int, Save]]()
    take = core.persistence.take

    def patched(outcomes, *, last: bool = False) -> Save | None:
        save = take(outcomes, last=last)
        if save is not None:
            late.append((core.now, save))
        if core.phase == LEFT or not late or late[0][0] == core.now:
            return None
        replica.has_ready = True
        return late.pop(0)[1]

    core.persistence.take = patched  # type: ignore[method-assign]


def replies_before_it_saves(replica: Replica) -> None:
    """A follower postpones its save as a leader does."""
    replica.core.persistence.may_wait = lambda: True


def counts_itself_before_it_has_saved(replica: Replica) -> None:
    """R5: a leader takes what it has just appended for something that it holds."""
    core = replica.core
    append = core.append

    def patched(entry: Entry) -> None:
        append(entry)
        core.stable = core.log.last_index

    core.append = patched  # type: ignore[method-assign]


def takes_waiting_entries_for_saved(replica: Replica) -> None:
    """A leader counts itself for the entries of its next batch."""
    core, awaits_batch = replica.core, replica.core.persistence.awaits_batch

    def patched() -> bool:
        if awaits := awaits_batch():
            core.stable = core.log.last_index
        return awaits

    core.persistence.awaits_batch = patched


def replies_when_it_applies(replica: Replica) -> None:
    """A follower that applies before it saves does not hold back its replies."""
    take = replica.ready

    def patched() -> Ready:
        ready = take()
        if ready.save is None:
            ready.messages += replica.core.out
        return ready

    replica.ready = patched


def takes_all_it_holds_for_committed(replica: Replica) -> None:
    """A start applies what was saved, whether a quorum had it or not."""
    saving = replica.core.persistence
    take = saving.take

    def patched(outcomes, *, last: bool = False) -> Save | None:
        save = take(outcomes, last=last)
        return save and save._replace(committed=replica.core.log.last_index)

    saving.take = patched  # type: ignore[method-assign]


def checkpoints_without_what_lies_behind(replica: Replica) -> None:
    """A checkpoint has the state, and not the entries that are acknowledged and not applied yet."""
    checkpoint = replica.checkpoint

    def patched() -> Checkpoint | None:
        whole = checkpoint()
        return whole and whole._replace(save=whole.save._replace(entries=()))

    replica.checkpoint = patched  # type: ignore[method-assign]


def checkpoints_of_a_later_state(replica: Replica) -> None:
    """The state machine makes the pieces of its snapshot of what it holds when they are written."""
    machine = replica.applier._machine
    snapshot = machine.snapshot

    def late() -> Iterator[bytes]:
        yield from snapshot()

    machine.snapshot = late  # type: ignore[method-assign]


def stops_whenever_it_reads_of_a_stop(replica: Replica) -> None:
    """The common stop ends everybody who hears of it, also in a later life."""
    replica.applier._is_stopped = lambda: bool(replica.applier.agreements.stopped)


def saves_while_recovering(replica: Replica) -> None:
    """R6: a crash while it recovers ends the recovery of a node with a disk."""
    core, take = replica.core, replica.core.persistence.take

    def patched(outcomes, *, last: bool = False) -> Save | None:
        before, core.holds_what_it_promised = core.holds_what_it_promised, core.cluster != 0
        try:
            return take(outcomes, last=last)
        finally:
            core.holds_what_it_promised = before

    core.persistence.take = patched  # type: ignore[method-assign]
