"""Each node defers jobs and runs a worker."""

import asyncio
import os
import sys
from pathlib import Path

import procrastinate

JOBS_PER_NODE = 30
app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=os.environ["URL"]))


def record(number):
    with open("done", "a") as file:
        print(number, file=file)


@app.task(name="note", retry=1, pass_context=True)
async def note(context, number):
    if number % 10 == 0 and not context.job.attempts:
        raise RuntimeError("the first attempt fails")
    held = Path(f"lock-{context.job.lock or number}")
    held.touch(exist_ok=False)
    await asyncio.sleep(0.01)
    held.unlink()
    record(number)


async def until(condition, worker):
    while not await condition():
        assert not worker.done(), worker.result()
        await asyncio.sleep(0.2)


async def work():
    async def all_have_started():
        return len(list(Path().glob("started-*"))) == 3

    async def all_have_succeeded():
        assert not list(await app.job_manager.list_jobs_async(status="failed"))
        return len(list(await app.job_manager.list_jobs_async(status="succeeded"))) == 3 * JOBS_PER_NODE

    node = int(os.environ["NODE"])
    numbers = range(node * JOBS_PER_NODE, (node + 1) * JOBS_PER_NODE)
    async with app.open_async(), asyncio.timeout(240):
        worker = asyncio.create_task(app.run_worker_async(concurrency=2, install_signal_handlers=False))
        Path(f"started-{node}").touch()
        await until(all_have_started, worker)
        await note.batch_defer_async(*({"number": number} for number in numbers[:10]))
        for number in numbers[10:]:
            await note.configure(lock="shared" if number % 4 == 1 else None).defer_async(number=number)
        await until(all_have_succeeded, worker)
        worker.cancel()
        await asyncio.wait([worker])


async def check():
    assert sorted(map(int, Path("done").read_text().split())) == list(range(3 * JOBS_PER_NODE))
    async with app.open_async():
        jobs = app.job_manager
        rows = await app.connector.execute_query_all_async("SELECT type, count(*) FROM procrastinate_events GROUP BY 1")
        events = {row["type"]: row["count"] for row in rows}
        assert events == {"deferred": 90, "started": 99, "deferred_for_retry": 9, "scheduled": 9, "succeeded": 90}, (
            events
        )

        later = note.configure(queueing_lock="once", schedule_in={"hours": 1})
        job_id = await later.defer_async(number=-1)
        try:
            await later.defer_async(number=-2)
            raise AssertionError("the queueing lock was ignored")
        except procrastinate.exceptions.AlreadyEnqueued:
            assert await jobs.cancel_job_by_id_async(job_id)

        periodic = note.configure().make_new_job(number=-3, timestamp=60)
        assert await jobs.defer_periodic_job(periodic, "tick", 60) is not None
        assert await jobs.defer_periodic_job(periodic, "tick", 60) is None
        await jobs.delete_old_jobs(nb_hours=0)
        assert sorted(job.status for job in await jobs.list_jobs_async()) == ["cancelled", "todo"]


if __name__ == "__main__":
    asyncio.run({"work": work, "check": check}[sys.argv[1]]())
