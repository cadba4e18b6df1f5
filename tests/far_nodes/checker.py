"""Finds violations of the guarantees in a `History`. Each check yields one line for each violation.

1. A read returns at least each value of a counter that had been committed or read, on any node, before it began. No
   read returns a value that was never committed.
2. No two committed increments write the same value. A counter ends at the number of its committed increments.
3. Two transactions that commit never held the same lock at the same time.
4. The token of a committed operation is stored once, and that of a refused operation is not stored.
5. Each committed checkout has an order of its own.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from itertools import accumulate

from .history import OK, REFUSED


def violations(history):
    for check in stale_reads, uncommitted_reads, lost_updates, lost_locks, wrong_tokens, lost_orders:
        yield from check(history)


def stale_reads(history):
    for counter, events in _by_counter(history.events).items():
        known = sorted((event for event in events if event.outcome == OK), key=lambda event: event.ended)
        ends = [event.ended for event in known]
        newest = list(accumulate(known, lambda a, b, key=counter: b if b.counters[key] > a.counters[key] else a))
        for read in known:
            if read.kind == "read" and (earlier := bisect_left(ends, read.began)):
                witness = newest[earlier - 1]
                if read.counters[counter] < witness.counters[counter]:
                    yield f"stale read of {counter}: {read} after {witness}"


def uncommitted_reads(history):
    for event in history.events:
        if event.kind == "read" and event.outcome == OK:
            for counter, value in event.counters.items():
                if value > history.counters[counter]:
                    yield f"uncommitted read: {counter} ends at {history.counters[counter]}, after {event}"


def lost_updates(history):
    increments = _by_counter(event for event in history.events if event.kind == "increment")
    for counter, final in history.counters.items():
        writers = {}
        for event in increments[counter]:
            if event.outcome == OK and (first := writers.setdefault(event.counters[counter], event)) is not event:
                yield f"lost update of {counter}: {first} and {event} wrote the same value"
        if final < (least := max([len(writers), *writers])):
            yield f"lost update of {counter}: it ends at {final} instead of at least {least}"
        if final > (most := sum(event.outcome != REFUSED for event in increments[counter])):
            yield f"refused update of {counter} took effect: it ends at {final} instead of at most {most}"


def lost_locks(history):
    stored, last = set(history.tokens), {}
    holders = (event for event in history.events if event.held and (event.outcome == OK or event.token in stored))
    for event in sorted(holders, key=lambda event: event.held[0]):
        previous = last.get(event.lock)
        if previous and event.held[0] < previous.held[1]:
            yield f"commit under a lost lock: {previous} and {event} both held {event.lock}"
        if not previous or event.held[1] > previous.held[1]:
            last[event.lock] = event


def wrong_tokens(history):
    stored = Counter(history.tokens)
    for event in history.events:
        if event.token:
            copies = stored.pop(event.token, 0)
            if not (event.outcome == OK) <= copies <= (event.outcome != REFUSED):
                yield f"{copies} rows have the token of {event}"
    yield from (f"no client has inserted the token {token}" for token in stored)


def lost_orders(history):
    unclaimed = set(history.orders)
    for event in history.events:
        if event.order:
            if event.order not in unclaimed:
                yield f"lost order: {event}"
            unclaimed.discard(event.order)


def _by_counter(events):
    found = defaultdict(list)
    for event in events:
        for counter in event.counters:
            found[counter].append(event)
    return found
