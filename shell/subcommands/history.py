"""``exdbsql history``."""

import sys
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

import click

from exdbsql.shell.subcommands.backup import identity_option, run_with_progress, timeline_option, warn

if TYPE_CHECKING:
    from exdbsql.archive.listing import Change, Summary
    from exdbsql.backup.information import Progress


@click.command()
@click.argument("url")
@click.option("--since", metavar="TIME", help="Begin at this time, such as '2026-03-01 14:30'.")
@click.option("--until", metavar="TIME", help="End at this time.")
@click.option("--table", metavar="NAME", help="Only commits that change this table.")
@click.option("--role", metavar="NAME", help="Only commits of this role.")
@click.option(
    "--action",
    type=click.Choice(["insert", "update", "delete", "truncate", "define", "drop"], case_sensitive=False),
    help="Only commits with such a change.",
)
@click.option("--min-rows", type=click.IntRange(0), default=0, metavar="N", help="Only changes of at least N rows.")
@click.option("--periods", "lists_periods", is_flag=True, help="List the archived periods instead of commits.")
@timeline_option
@identity_option
def history(
    url: str,
    since: str | None,
    until: str | None,
    table: str | None,
    role: str | None,
    action: str | None,
    min_rows: int,
    lists_periods: bool,
    timeline: str | None,
    identity: Path | None,
) -> None:
    """List the commits in the archive at URL, oldest first, with their ID, time, role and changes.

    The ID is for restore --before. The exit code is 1 if an object is missing or damaged.
    """
    from exdbsql.archive.forks import timelines, without_forks
    from exdbsql.archive.layout import NEVER, shown
    from exdbsql.archive.listing import summaries
    from exdbsql.archive.reading import end_of, parse_time, periods
    from exdbsql.backup.encryption import Keys
    from exdbsql.backup.stores import open_store
    from exdbsql.shell.render.progress import print_beside_bar

    damage: list[str] = []

    def matches(change: Change) -> bool:
        is_named = table is None or f".{change.name}".endswith(f".{table}") or table == f"public.{change.name}"
        return is_named and change.action.startswith(action or "") and (change.rows or 0) >= min_rows

    def text(commit: Summary) -> str:
        changes = (f"{verb} {name}".strip() + f" ({rows})" * (rows is not None) for verb, name, rows in commit.changes)
        fields = commit.id, shown(commit.time_us), commit.role or "-", ", ".join(changes)
        return "\t".join(one if one.isprintable() else repr(one) for one in fields)

    def work(progress: Progress) -> None:
        first = 0 if since is None else parse_time("--since", since)
        last = NEVER if until is None else parse_time("--until", until)
        lines = timelines(open_store(url, Keys(identity=identity), "URL"), timeline)
        if lists_periods:
            click.echo(periods(list(chain(*lines))))
            return
        is_found = False
        with suppress(BrokenPipeError):
            for line in [without_forks(one, last) for one in lines]:
                if len(lines) > 1:
                    print_beside_bar(f"timeline {line[0].timeline}")
                start, end = max(first, line[0].start_us), min(last, max(map(end_of, line)))
                for commit in summaries(line, first, last, damage.append, warn):
                    progress(max(min(commit.time_us, end) - start, 0), end - start)
                    if role in (None, commit.role) and any(map(matches, commit.changes)):
                        is_found = True
                        print_beside_bar(text(commit))
        if table is not None and not is_found:
            warn("no commit matches; the rows of a partitioned table are listed under its partitions")

    run_with_progress("history", work, "")
    sys.stdout.flush()  # click ends quietly if the pipe is closed.
    for problem in damage:
        warn(problem)
    sys.exit(bool(damage))
