"""The hand-off of the I/O lock under deterministic thread schedules.

The real listener wait, request queue and inline commit run in threads of which only one proceeds at a time. A seed
chooses the switches, which may come at any line. The simulated waits have no timeouts, so a lost wakeup is a deadlock.
"""

import random
import sys
import threading
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from exdbsql.cluster.host import listener, ready_loop
from exdbsql.cluster.parameters import ClusterWindow
from exdbsql.cluster.threads import io_lock, poller, request_queue
from interleaving import at_each_line

pytestmark = pytest.mark.skipif(not io_lock.__file__.endswith(".py"), reason="compiled code cannot be traced")

REPLY, ASYNCIO, SELF_PIPE = (1, 1), (2, 1), (3, 1)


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


class Lock:
    """A lock that waits through the schedule."""

    def __init__(self, schedule):
        self.schedule, self.real, self.owner = schedule, threading.Lock(), None

    def acquire(self, blocking=True):
        while not (self.real.acquire(False) or self.schedule.ended.is_set()):
            if not blocking:
                return False
            self.schedule.wait(lambda: not self.real.locked())
        self.owner = threading.get_ident()
        return True

    def release(self, *_):
        self.owner = None
        self.real.release()

    __enter__, __exit__ = acquire, release


class Node:
    """The real hand-off code. This object stands in for epoll, the timer, asyncio and the other nodes."""

    available = True

    def __init__(self, seed):
        self.schedule = Schedule(seed)
        self.now, self.timer = 0.0, None
        self.in_flight, self.arrived, self.sent, self.finished, self.callbacks = [], [], [], [], []
        self.notifications, self.batches = [], 0
        self.self_pipe = SimpleNamespace(notify=lambda: self.notifications.append(1))
        self.lock, self.queue = io_lock.IoLock(), request_queue.RequestQueue()
        self.lock.lock, self.queue._guard = Lock(self.schedule), Lock(self.schedule)
        self.lock.timer = SimpleNamespace(set=lambda seconds: setattr(self, "timer", self.now + seconds))
        self.call_soon = self.call_soon_threadsafe = self.callbacks.append
        replica = SimpleNamespace(has_ready=bool, owes_news=bool, core=Mock())
        owner = Mock(finish=self.schedule.errors.append)
        loop = self.handler = ready_loop.ReadyLoop(0, replica, self, None, owner, ClusterWindow(), True)
        loop.polled.close()
        loop.request_queue, loop.io_lock, loop.polled = self.queue, self.lock, self
        loop.transport = SimpleNamespace(turn=SimpleNamespace(hold=self.check_owner, let_go=self.check_owner))
        self.listener = SimpleNamespace(
            _request_queue=self.queue, _io_lock=self.lock, _polled=self, runtime=SimpleNamespace(ready_loop=loop)
        )
        self.listener.is_current_thread = False
        self.queue.attach(self, self.handle_requests)

    def handle_requests(self):
        requests = self.queue.take_requests()
        self.handler.work([])
        for request in requests:
            request.action(request)

    def request_locks(self, done):
        def act(number, request):
            self.check_owner()
            done.append((number, self.lock.is_inline))

        self.schedule.wait(lambda: self.batches)
        for number in range(4):
            listener.Listener.run_or_put(self.listener, request_queue.Request(partial(act, number)))

    def check_owner(self):
        assert self.lock.lock.owner == threading.get_ident()

    @property
    def rounds(self):
        return len(self.in_flight)

    def submit(self, submissions):
        self.sent += [submission.command for submission in submissions]
        self.in_flight.append(submissions)
        self.batches += 1

    def hear(self, events):
        if SELF_PIPE in events:
            self.notifications.clear()
        while REPLY in events and self.arrived:
            self.arrived.pop()
            for submission in self.in_flight.pop(0):
                submission.settle(None)

    def serve(self, events):
        if set(events) - {ASYNCIO}:
            self.handler.work(events)
        return ASYNCIO in events

    def _events(self):
        return [REPLY] * bool(self.arrived) + [SELF_PIPE] * bool(self.notifications)

    def wait(self, seconds):
        self.schedule.wait(lambda: self._events() or self.lock.wanted)
        return self._events()

    def wait_for_all(self, seconds):
        self.schedule.wait(lambda: self._events() or self.callbacks)
        return self._events() + [ASYNCIO] * bool(self.callbacks)

    def wait_standby(self, seconds):
        self.schedule.wait(lambda: self.timer is not None or self.callbacks)
        if self.callbacks:
            return False
        self.now, self.timer = self.timer, None
        return True

    def listen(self):
        waiter = poller.Poller(self.lock, self, self.queue, None)
        self.lock.demand()
        while True:
            waiter.wait(None)
            while self.callbacks:
                self.callbacks.pop(0)()

    def reply(self):
        replies = 0
        while True:
            self.schedule.wait(lambda replies=replies: replies < self.batches)
            replies += 1
            self.arrived.append(1)

    def commit(self, number, way):
        for command in ((number, 0), (number, 1)):
            submission = request_queue.Submission(command)
            getattr(listener.Listener, way)(self.listener, submission)
            self.schedule.wait(lambda submission=submission: submission.done)
            self.finished.append(command)


def new_node(monkeypatch, seed):
    node = Node(seed)
    clock = partial(getattr, node, "now")
    monkeypatch.setattr(io_lock, "monotonic", clock)
    monkeypatch.setattr(ready_loop, "time", SimpleNamespace(monotonic=clock))
    return node


def explore(monkeypatch, ways, seeds):
    """Check that every command is sent once and gets its outcome. Return the number of inline commits."""
    inline_commits = 0
    for seed in seeds:
        node = new_node(monkeypatch, seed)
        node.schedule.run([node.listen, node.reply, *(partial(node.commit, *each) for each in enumerate(ways))])
        expected = [(number, i) for number in range(len(ways)) for i in range(2)]
        assert sorted(node.sent) == sorted(node.finished) == expected, f"lost commit with seed {seed}"
        inline_commits += node.lock.inline_commits
    return inline_commits


THREAD, FIBER, MAIN_THREAD = "carry_through", "leave", "put"
MIXES = [(THREAD, THREAD), (THREAD, THREAD, THREAD), (THREAD, FIBER), (THREAD, MAIN_THREAD, FIBER)]


@pytest.mark.parametrize("ways", MIXES, ids="-".join)
@pytest.mark.parametrize("seeds", [range(40), pytest.param(range(40, 1000), marks=pytest.mark.soak)])
def test_no_schedule_loses_a_commit(monkeypatch, ways, seeds):
    assert explore(monkeypatch, ways, seeds) > 0


@pytest.mark.parametrize(
    ("target", "name", "fault"),
    [
        pytest.param(request_queue.RequestQueue, "has_submissions", False, id="no check after the release"),
        pytest.param(io_lock, "STANDBY_S", -1.0, id="no standby timer"),
    ],
)
def test_the_schedules_find_a_lost_wakeup(monkeypatch, target, name, fault):
    monkeypatch.setattr(target, name, fault)
    with pytest.raises(AssertionError, match="lost commit"):
        explore(monkeypatch, (THREAD, THREAD, THREAD), range(500))


@pytest.mark.parametrize("way", [THREAD, FIBER])
@pytest.mark.parametrize("seeds", [range(40), pytest.param(range(40, 1000), marks=pytest.mark.soak)])
def test_inline_requests_keep_their_order_and_lose_no_commit(monkeypatch, way, seeds):
    monkeypatch.setattr(listener.fibers, "current", object)
    were_inline = set()
    for seed in seeds:
        node, done = new_node(monkeypatch, seed), []
        node.schedule.run([node.listen, node.reply, partial(node.commit, 0, way), partial(node.request_locks, done)])
        assert ([number for number, _ in done], len(node.finished)) == ([0, 1, 2, 3], 2), f"seed {seed}"
        were_inline.update(is_inline for _, is_inline in done)
    assert were_inline == {False, True}
