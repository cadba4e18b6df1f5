"""Fibers: code that waits, in the thread of an event loop."""

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from exdbsql.cluster.threads import fibers
from exdbsql.cluster.threads.fibers import Fibers
from exdbsql.cluster.threads.request_queue import Call, Submission, WakeupQueue


def in_loop(main: Callable[[Fibers], Coroutine[Any, Any, Any]]) -> Any:
    """Run it with the fibers of a new loop."""

    async def run() -> Any:
        with_fibers = Fibers(asyncio.get_running_loop())
        try:
            return await asyncio.wait_for(main(with_fibers), 20)
        finally:
            with_fibers.close()

    return asyncio.run(run())


def test_what_waits_for_nothing_is_done_at_once() -> None:
    async def main(pool: Fibers) -> None:
        assert await pool.run(lambda: fibers.current() is not None)
        assert fibers.current() is None

    in_loop(main)


def test_a_call_is_waited_for_and_the_loop_goes_on() -> None:
    async def main(pool: Fibers) -> None:
        call = Call()

        def work() -> object:
            assert call.wait()
            return call.result

        waiting = asyncio.create_task(pool.run(work))
        await asyncio.sleep(0)
        assert not waiting.done()
        threading.Thread(target=call.settle, args=("there",)).start()
        assert await waiting == "there"

    in_loop(main)


def test_a_thread_waits_as_before() -> None:
    call = Call()
    assert not call.wait(0.01)
    threading.Timer(0.05, call.settle, ["there"]).start()
    assert call.wait()
    assert call.result == "there"


def test_a_call_that_is_settled_already_is_not_waited_for() -> None:
    async def main(pool: Fibers) -> None:
        call = Call()
        call.settle(1)
        assert await pool.run(call.wait)

    in_loop(main)


def test_time_runs_out() -> None:
    async def main(pool: Fibers) -> None:
        call = Call()
        assert not await pool.run(lambda: call.wait(0.02))
        call.settle(None)  # nobody waits any more
        assert await pool.run(lambda: call.wait(0.02))

    in_loop(main)


def test_sleep_holds_up_only_its_fiber() -> None:
    async def main(pool: Fibers) -> None:
        ended: list[str] = []

        def work(name: str, seconds: float) -> None:
            fibers.sleep(seconds)
            ended.append(name)

        await asyncio.gather(pool.run(lambda: work("long", 0.2)), pool.run(lambda: work("short", 0.01)))
        assert ended == ["short", "long"]

    in_loop(main)
    began = time.monotonic()
    fibers.sleep(0.01)  # outside of a fiber
    assert time.monotonic() >= began + 0.01


def test_what_the_work_raises_is_raised_where_it_was_begun_and_the_fiber_serves_again() -> None:
    async def main(pool: Fibers) -> None:
        seen = []
        for _ in range(3):
            with pytest.raises(ZeroDivisionError):
                await pool.run(lambda: 1 // 0)
            seen.append(await pool.run(fibers.current))
        assert seen[0] is seen[1] is seen[2]

    in_loop(main)


def test_a_cancelled_task_interrupts_its_fiber_where_it_waits() -> None:
    async def main(pool: Fibers) -> None:
        interrupted = []
        call = Call()

        def work() -> None:
            try:
                call.wait()
            except asyncio.CancelledError:
                interrupted.append(True)
                raise

        waiting = asyncio.create_task(pool.run(work))
        await asyncio.sleep(0.01)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        assert interrupted == [True]
        call.settle(None)
        assert await pool.run(lambda: 1) == 1

    in_loop(main)


def test_a_fiber_has_its_coroutine_await_something() -> None:
    async def main(pool: Fibers) -> None:
        async def answer(value: int) -> int:
            await asyncio.sleep(0)
            if value < 0:
                raise ValueError(value)
            return value + 1

        def work() -> list[object]:
            fiber = fibers.current()
            assert fiber is not None
            first = fiber.ask(answer(1))
            with pytest.raises(ValueError, match="-1"):
                fiber.ask(answer(-1))
            return [first, fiber.ask(answer(2))]

        assert await pool.run(work) == [2, 3]

    in_loop(main)


def test_those_that_are_begun_tell_of_their_end_by_themselves() -> None:
    async def main(pool: Fibers) -> None:
        ended: list[object] = []
        call = Call()

        def work() -> object:
            call.wait()
            return call.result

        pool.begin(lambda get: ended.append(get()), work)
        pool.begin(ended.append, "at once")
        assert ended == ["at once"]
        threading.Thread(target=call.settle, args=("later",)).start()
        while len(ended) < 2:
            await asyncio.sleep(0.001)
        assert ended[1] == "later"

    in_loop(main)


def test_many_are_settled_by_another_thread_in_any_order() -> None:
    async def main(pool: Fibers) -> None:
        wakeups = WakeupQueue()
        queued: list[Submission] = []

        def work(number: int) -> object:
            submission = Submission(str(number).encode(), wakeups)
            queued.append(submission)
            submission.wait()
            submission.leave()
            return submission.result

        tasks = [asyncio.create_task(pool.run(lambda n=i: work(n))) for i in range(200)]  # type: ignore[misc]
        await asyncio.sleep(0)
        assert len(queued) == 200

        def settle() -> None:
            for some in (queued[::3], queued[1::3], queued[2::3]):
                wakeups.held = True
                for item in some:
                    item.settle(item.command)
                wakeups.held = False
                wakeups.notify()

        threading.Thread(target=settle).start()
        assert await asyncio.gather(*tasks) == [str(i).encode() for i in range(200)]

    in_loop(main)


def test_an_end_that_nobody_told_of_is_found_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever settles may be hit by Ctrl-C before the watcher is called."""
    monkeypatch.setattr(fibers, "LOOK_S", 0.05)

    async def main(pool: Fibers) -> None:
        call = Call()
        waiting = asyncio.create_task(pool.run(call.wait))
        await asyncio.sleep(0.01)
        call.watcher = None
        call.settle(None)
        assert await waiting

    in_loop(main)


def test_a_loop_lends_its_fibers_and_they_end_with_the_last_user() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        first = fibers.borrow(loop)
        assert fibers.borrow(loop) is first
        fibers.give_back(first)
        assert fibers.borrow(loop) is first
        fibers.give_back(first)
        fibers.give_back(first)
        again = fibers.borrow(loop)
        assert again is not first
        fibers.give_back(again)

    asyncio.run(main())


def test_a_loop_that_ends_takes_its_waiting_fibers_along() -> None:
    ended: list[str] = []
    call = Call()

    def work() -> None:
        try:
            call.wait()
        except BaseException as error:
            ended.append(type(error).__name__)
            raise

    async def main() -> None:
        pool = Fibers(asyncio.get_running_loop())
        pool.begin(lambda get: ended.append(get()), work)
        assert ended == []
        pool.close()
        assert ended == ["GreenletExit"]

    asyncio.run(main())
    call.settle(None)  # must not reach the closed loop


def test_a_loop_that_waits_for_no_descriptors_is_woken_its_own_way(monkeypatch: pytest.MonkeyPatch) -> None:
    """As that of Windows does."""

    def refuse(*arguments: object) -> None:
        raise NotImplementedError

    async def main() -> None:
        monkeypatch.setattr(asyncio.get_running_loop(), "add_reader", refuse, raising=False)
        pool = Fibers(asyncio.get_running_loop())
        calls = [Call() for _ in range(10)]
        tasks = [asyncio.create_task(pool.run(call.wait)) for call in calls]
        await asyncio.sleep(0)
        threading.Thread(target=lambda: [call.settle(None) for call in calls]).start()
        assert await asyncio.wait_for(asyncio.gather(*tasks), 20) == [True] * 10
        pool.close()

    asyncio.run(main())


def test_a_wakeup_that_was_not_rung_is_not_waited_for_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever rings may be hit by Ctrl-C just before that; whoever comes next takes it for rung."""
    monkeypatch.setattr(fibers, "LOOK_S", 0.05)

    async def main(pool: Fibers) -> None:
        call = Call()
        waiting = asyncio.create_task(pool.run(call.wait))
        await asyncio.sleep(0.01)
        pool._is_signalled = True
        call.settle(None)
        assert await waiting
        again = Call()
        waiting = asyncio.create_task(pool.run(again.wait))
        await asyncio.sleep(0)
        again.settle(None)
        assert await waiting

    in_loop(main)


def test_what_was_begun_and_waits_is_interrupted_by_the_end() -> None:
    """A commit hands its end over to others then."""
    told: list[object] = []
    wakeups = WakeupQueue()
    submissions: list[Submission] = []

    def work() -> None:
        submission = Submission(b"", wakeups)
        submissions.append(submission)
        try:
            submission.wait()
        except BaseException:
            submission.abandon(told.append)
            raise

    async def main() -> None:
        pool = Fibers(asyncio.get_running_loop())
        pool.begin(lambda get: told.append(get()), work)
        pool.close()
        assert not pool.waiting

    asyncio.run(main())
    submissions[0].settle("committed")
    assert told == ["committed"]


def test_fibers_take_turns_with_a_lock_that_they_hold_while_they_wait():
    lock, call, order = threading.Lock(), Call(), []

    def work(name):
        with fibers.holding(lock):
            order.append(name)
            fibers.within_statement(call.wait)
            order.append(name)

    async def main(pool):
        for name in "ab":
            pool.begin(work, name)
        call.settle(None)
        while len(order) < 4:
            await asyncio.sleep(0)

    in_loop(main)
    assert order == ["a", "a", "b", "b"] and not lock.locked()


def test_a_sleep_of_no_time_lets_the_loop_go_first():
    order = []

    async def main(pool):
        asyncio.get_running_loop().call_soon(order.append, "loop")
        await pool.run(lambda: (fibers.sleep(0), order.append("fiber")))

    in_loop(main)
    assert order == ["loop", "fiber"]
