"""Describes a history: what ran, which faults struck, which errors the clients got, and how long commits paused."""

from bisect import bisect_left
from collections import Counter, defaultdict
from itertools import pairwise

from .history import OK

READS = "read", "shop page", "empty poll"
AFTERMATH_S = 1


def summary(history):
    events, faults = history.events, [fault for fault in history.faults if fault.name != "none"]
    failed = [event for event in events if event.error]
    calm = [event for event in failed if not any(_overlaps(event, fault) for fault in faults)]
    yield f"{len(events):,} operations in {events[-1].ended - events[0].began:.0f} s"
    yield f"Successes: {_counts(event.kind for event in events if event.outcome == OK)}"
    yield f"Successes by node: {_counts(event.node for event in events if event.outcome == OK)}"
    yield f"Errors: {_counts(event.error for event in failed)}"
    yield f"Errors outside faults: {_counts(event.error for event in calm)}"
    yield "Row locks of a distant sole writer that took less than a round trip: {} of {}".format(*_quick_locks(history))
    yield f"{'Fault':28}{'Count':>6}  Longest time without a commit: on the other nodes, on the node after the healing"
    for (name, role), gaps in sorted(_gaps(history).items()):
        others, own = map(max, zip(*gaps, strict=True))
        yield f"{f'{name}, {role}':28}{len(gaps):6}{others:8.2f} s{own:8.2f} s"


def _counts(values):
    return ", ".join(f"{value}: {count:,}" for value, count in sorted(Counter(values).items())) or "none"


def _overlaps(event, fault):
    return event.ended > fault.began and event.began < fault.recovered + AFTERMATH_S


def _quick_locks(history):
    """Only a node that has borrowed a lock can grant it so soon."""
    locks = [event for event in history.events if event.held]
    are_quick = [
        event.held[0] - event.began < solo.round_trip_s
        for solo in history.solos
        if solo.round_trip_s >= 0.01
        for event in locks
        if event.node == solo.node and solo.began < event.began < solo.ended
    ]
    return sum(are_quick), len(are_quick)


def _gaps(history):
    commits = [event for event in history.events if event.outcome == OK and event.kind not in READS]
    found = defaultdict(list)
    for fault in history.faults:
        others = sorted(event.ended for event in commits if event.node != fault.node)
        own = sorted(event.ended for event in commits if event.node == fault.node)
        gaps = _longest_gap(others, fault.began, fault.recovered), _longest_gap(own, fault.healed, fault.recovered)
        found[fault.name, fault.role].append(gaps)
    return found


def _longest_gap(times, start, end):
    """The last gap lasts until the first time after `end`."""
    within = times[bisect_left(times, start) : bisect_left(times, end) + 1]
    return max((later - earlier for earlier, later in pairwise([start, *within])), default=0)
