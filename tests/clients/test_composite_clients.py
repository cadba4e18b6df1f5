"""Composite types with asyncpg, psql and pg_dump."""

import asyncio

import asyncpg
import psycopg

SCHEMA = """
CREATE SCHEMA jobs;
CREATE TYPE jobs.state AS ENUM ('todo', 'done');
CREATE DOMAIN jobs.priority AS integer CHECK (VALUE >= 0);
CREATE TYPE jobs.job AS (name varchar(9), state jobs.state, priority jobs.priority, args jsonb);
CREATE TYPE jobs.batch AS (jobs jobs.job[]);
CREATE TABLE jobs.queue (id integer PRIMARY KEY, job jobs.job);
CREATE DISTRIBUTED TABLE jobs.archive (id integer PRIMARY KEY, entry jobs.queue, batch jobs.batch);
COMMENT ON COLUMN jobs.job.name IS 'its name';
"""
JOBS = [("a b", "todo", 1, '{"n": 1}'), ("", None, None, None)]


def test_composite_types(urls, run):
    async def main():
        one, two = [await asyncpg.connect(url) for url in urls[:2]]
        await one.execute(SCHEMA)
        await one.execute(
            "INSERT INTO jobs.queue SELECT row_number() OVER (), job FROM unnest($1::jobs.job[]) AS job", JOBS
        )
        await two.copy_records_to_table("archive", schema_name="jobs", records=[(1, (7, JOBS[0]), (JOBS,))])
        await two.execute("SCATTER jobs.archive TO ALL")
        assert [tuple(row["job"]) for row in await two.fetch("SELECT job FROM jobs.queue ORDER BY id")] == JOBS
        row = await one.fetchrow("SELECT * FROM jobs.archive")
        assert (row["entry"]["job"]["state"], row["batch"]["jobs"][1]["name"]) == ("todo", "")
        await asyncio.gather(one.close(), two.close())

    asyncio.run(main())
    described = run("psql", "-XAt", urls[2], "-c", r"\d jobs.job", "-c", r"\dT jobs.*")
    assert "name|character varying(9)|" in described
    assert "jobs|jobs.batch|" in described
    with psycopg.connect(urls[0], autocommit=True) as connection:
        connection.execute("CREATE DATABASE restored_jobs")
    restored = urls[0].removesuffix("exdb") + "restored_jobs"
    dump = run("pg_dump", "-n", "jobs", urls[0])
    run("psql", "-X", "-v", "ON_ERROR_STOP=1", restored, stdin=dump)
    assert "COMMENT ON COLUMN jobs.job.name IS 'its name'" in dump
    query = "SELECT archive, queue FROM jobs.archive, jobs.queue ORDER BY 2"
    assert run("psql", "-XAtc", query, restored) == run("psql", "-XAtc", query, urls[0])
