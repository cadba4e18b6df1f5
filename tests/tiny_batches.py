"""Lets statements of a few rows cross the borders of batches. As a program, it is the command line with these sizes."""

from exdbsql.engine.bulk import costs
from exdbsql.engine.mvcc.base import generated_code
from exdbsql.engine.mvcc.disk import index_reads
from exdbsql.engine.placement import settings
from exdbsql.engine.query.binder.changes import dml
from exdbsql.engine.query.codegen import sets
from exdbsql.engine.txn.large import backlog, pending_rows


def use(assign=setattr):
    assign(pending_rows, "ONE_BATCH", 2)
    assign(pending_rows, "BATCH_BYTES", 2000)
    assign(index_reads, "_FEW_VALUES", 2)
    assign(backlog, "_RECENT_KEYS", 4)


def plan_as_large(assign=setattr):
    """Let small statements take the routes of very large ones."""
    assign(generated_code, "MOST_AT_ONCE", 800)
    assign(sets, "MOST_WRITTEN_COLUMNS", 0)
    assign(dml, "MOST_REPEATED_DEFAULTS", 1)


def stage_above(monkeypatch, entries):
    """Prepare the commits with more rows and index entries on disk, or with twelve times that cost in memory."""
    monkeypatch.setattr(costs, "MOST_ON_DISK", entries)
    monkeypatch.setattr(costs, "MOST_IN_MEMORY", 12 * entries)


if __name__ == "__main__":
    from exdbsql.shell.cli import main

    use()
    plan_as_large()
    settings.LARGEST_BUFFER = 4000
    main()
