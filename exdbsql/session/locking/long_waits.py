"""Lets many sessions wait for locks or for a barrier at almost no cost.

A thread that needs the GIL wakes thousands of times a second until it has it. A hundred threads that poll would thus
starve the event loop. Most of a poll concerns a whole lock table or node, so only the first waiter polls often. The
others wake for a result, a cancellation or a timeout, and when they become the first. Among N waiters, a grant that
Ctrl-C has interrupted is found after at most N polls.
"""

from collections.abc import Callable
from time import perf_counter
from typing import Final

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.schema.threads.cancellation import Cancellation

POLL_S: Final = 0.05


def wait_long(call: Call, waiters: list[Callable[[], None]], running: Cancellation, poll: Callable[[], float]) -> None:
    """Wait until the call is done or `poll` raises. `poll` returns the longest time until its next call.

    `waiters` has the functions that wake the sessions whose polls have the same subject.
    """
    alarm = Call()

    def wake() -> None:
        alarm.settle(None)

    try:
        waiters.append(wake)
        call.watcher = running.wake = wake
        while not call.done:
            longest_s = min(poll(), running.started + running.timeout_s - perf_counter())
            # The others together poll as often as the first, in case Ctrl-C has lost a wakeup.
            alarm.wait(max(0.0, min(longest_s, POLL_S * (1 if waiters[0] is wake else len(waiters)))))
            alarm = Call()  # before the checks, so that no wakeup is missed
    finally:
        call.watcher, running.wake = None, bool
        if wake in waiters:
            waiters.remove(wake)
        for wake_first in waiters[:1]:
            wake_first()
