"""The hand-off of work to the event loop under deterministic thread schedules.

The real selector, request queue, Ready loop and fibers' wakeups run in threads of which one proceeds at a time. A seed
chooses the switches, which may come at any line. The simulated waits have no timeouts, so a lost wakeup is a deadlock.
"""

import random
import sys
import threading
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from exdbsql.cluster.host import ready_loop
from exdbsql.cluster.parameters import ClusterWindow
from exdbsql.cluster.threads import event_loop, fibers, request_queue
from interleaving import at_each_line

pytestmark = pytest.mark.skipif(not event_loop.HAS_EPOLL, reason="the selector has no direct readers")

REPLY, WAKEUP = -1, -2


class Stopped(BaseException):
    """Ends a thread after the schedule."""


class Schedule:
    """Runs threads one at a time, until none can proceed."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.switch_rate = self.random.choice((0.01, 0.05, 0.2))
        self.waiting = {}
        self.current = None
        self.ended = threading.Event()
        self.errors = []

    def run(self, tasks):
        self.waiting = {threading.Semaphore(0): lambda: True for _ in tasks}
        threads = [threading.Thread(target=self._run, args=pair) for pair in zip(self.waiting, tasks, strict=True)]
        for thread in threads:
            thread.start()
        self._pass_on()
        has_ended = self.ended.wait(60)
        self.ended.set()
        for turn in list(self.waiting):
            turn.release()
        for thread in threads:
            thread.join()
        assert has_ended and not self.errors, self.errors

    def _run(self, turn, task):
        self._take(turn)
        try:
            with at_each_line(self._may_switch):
                task()
        except Stopped:
            return
        except Exception as error:  # noqa: BLE001
            self.errors.append(error)
        if not self.ended.is_set():
            self._pass_on()

    def _may_switch(self):
        if self.current is not None and self.random.random() < self.switch_rate:
            self.wait(lambda: True)

    def _pass_on(self):
        self.current = None
        ready = [turn for turn, condition in self.waiting.items() if condition()]
        if ready:
            self.random.choice(ready).release()
        else:
            self.ended.set()

    def wait(self, condition):
        tracer = sys.gettrace()
        sys.settrace(None)
        if not self.ended.is_set():
            turn = self.current
            self.waiting[turn] = condition
            self._pass_on()
            self._take(turn)
        if self.ended.is_set():
            raise Stopped
        sys.settrace(tracer)

    def _take(self, turn):
        turn.acquire()
        if not self.ended.is_set():
            del self.waiting[turn]
            self.current = turn


class Node:
    """The real hand-off code. This object stands in for epoll, the wakeup socket and the other nodes."""

    def __init__(self, seed):
        self.schedule = Schedule(seed)
        self.in_flight, self.arrived, self.sent, self.finished, self.wakeups, self.requests = [], [], [], [], [], []
        self.batches = 0
        self.selector = selector = event_loop.Selector()
        selector._epoll.close()
        selector._waker.close()
        selector._epoll = selector._waker = self
        selector.peers.update({REPLY: self.hear, WAKEUP: self.wakeups.clear})
        replica = SimpleNamespace(has_ready=False, core=Mock(leading=Mock(progress={})))
        self.ready_loop = loop = ready_loop.ReadyLoop(0, replica, self, None, Mock(), ClusterWindow())
        self.queue = loop.request_queue
        self.queue.attach(partial(selector.post, loop.work))
        self.fibers = fibers.Fibers(None)
        self.fibers._post = selector.post

    def poll(self, timeout, limit):
        if timeout != 0:
            self.schedule.wait(lambda: self.arrived or self.wakeups)
        return [(REPLY, 1)] * bool(self.arrived) + [(WAKEUP, 1)] * bool(self.wakeups)

    def send(self, data):
        self.wakeups.append(data)

    def close(self):
        pass

    @property
    def rounds(self):
        return len(self.in_flight)

    def submit(self, submissions):
        self.sent += [submission.command for submission in submissions]
        self.in_flight.append(submissions)
        self.batches += 1

    def hear(self):
        self.ready_loop.schedule_run()
        while self.arrived:
            self.arrived.pop()
            for submission in self.in_flight.pop(0):
                submission.settle(None)

    def reply(self):
        replies = 0
        while True:
            self.schedule.wait(lambda replies=replies: replies < self.batches)
            replies += 1
            self.arrived.append(1)

    def commit(self, number):
        for command in ((number, 0), (number, 1)):
            submission = request_queue.Submission(command)
            self.queue.put(submission)
            self.schedule.wait(lambda submission=submission: submission.done)
            self.finished.append(command)

    def request(self, number):
        for step in range(2):
            self.queue.put(request_queue.Request(lambda _, step=step: self.finished.append((number, step))))

    def resume(self, number):
        """A pool thread ends the waits of a fiber."""
        for step in range(2):
            self.fibers.wake(SimpleNamespace(waits_for=True, wake=partial(self.finished.append, (number, step))))

    def run(self, ways):
        tasks = [partial(getattr(self, way), number) for number, way in enumerate(ways)]
        with self.selector:
            self.schedule.run([self.selector.select, self.reply, *tasks])


def explore(ways, seeds):
    """Check that every command is sent once, and that the work of each thread ends, in its order."""
    for seed in seeds:
        node = Node(seed)
        node.run(ways)
        expected = [(number, step) for number in range(len(ways)) for step in range(2)]
        assert sorted(node.finished, key=lambda item: item[0]) == expected, f"lost work with seed {seed}"
        assert sorted(node.sent) == [item for item in expected if ways[item[0]] == "commit"]


MIXES = [("commit",) * 2, ("commit",) * 3, ("commit", "request"), ("commit", "request", "resume"), ("resume",) * 2]


@pytest.mark.slow
@pytest.mark.parametrize("ways", MIXES, ids="-".join)
@pytest.mark.parametrize("seeds", [range(40), pytest.param(range(40, 1000), marks=pytest.mark.soak)])
def test_no_schedule_loses_work(ways, seeds):
    explore(ways, seeds)


def wakes_before_queueing(self, action):
    if self._is_waiting:
        self._waker.send(b"!")
    self._posted.append(action)


def takes_before_resetting(self):
    taken = request_queue._take_all(self.requests)
    self._signalled = False
    return taken


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("target", "name", "fault"),
    [
        (event_loop.Selector, "post", wakes_before_queueing),
        (request_queue.RequestQueue, "take_requests", takes_before_resetting),
    ],
)
def test_the_schedules_find_a_lost_wakeup(monkeypatch, target, name, fault):
    monkeypatch.setattr(target, name, fault)
    with pytest.raises(AssertionError, match="lost work"):
        explore(("request", "request"), range(500))
