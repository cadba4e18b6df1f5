"""``exdbsql import``."""

import os
import re
import signal
import sys
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any

import click

from exdbsql.shell.importing.losses import Loss
from exdbsql.shell.render.escaping import visible
from exdbsql.shell.subcommands.backup import locate, without_archive_option
from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.server_options import ConnectingCommand

if TYPE_CHECKING:
    from collections.abc import Sequence

    from exdbsql.backup.information import WithoutArchive
    from exdbsql.shell.importing.loading.loader import IfExists, Report
    from exdbsql.shell.importing.steps import Options
    from exdbsql.shell.importing.tolerance import Tolerance


def _parse_types(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> dict[str, str]:
    types = {column: kind for column, _, kind in (value.rpartition("=") for value in values)}
    if not all(types) or not all(types.values()):
        raise click.BadParameter("the form is COLUMN=TYPE or TABLE.COLUMN=TYPE")
    return types


def _parse_losses(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> set[Loss]:
    kinds = {loss.word: {loss} for loss in Loss} | {"all": set(Loss)}
    words = [word.strip() for value in values for word in value.split(",")]
    if not kinds.keys() >= set(words):
        raise click.BadParameter(f"the kinds are {', '.join(kinds)}")
    return {loss for word in words for loss in kinds[word]}


def _parse_delimiter(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if value in ("\\t", "tab"):
        return "\t"
    if value is not None and (len(value) != 1 or value in '"\r\n'):
        raise click.BadParameter("give one character other than a quote or a line break, or the word tab")
    return value


def _parse_encoding(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    from exdbsql.schema.files.encodings import python_encoding

    if value is None:
        return None
    if (encoding := python_encoding(value)) is None:
        raise click.BadParameter(f'"{value}" is not a known encoding')
    return encoding


@click.command("import", cls=ConnectingCommand)
@click.argument("source")
@click.argument("target", required=False)
@click.option("--dry-run", is_flag=True, help="Print the DDL, and leave TARGET alone.")
@click.option("--replace", is_flag=True, help="Replace existing tables, or with --data-only their rows.")
@click.option("--data-only", is_flag=True, help="Load into existing, empty tables.")
@click.option("--append", is_flag=True, help="Add the rows to existing tables.")
@click.option(
    "--accept",
    multiple=True,
    metavar="KIND[,...]",
    callback=_parse_losses,
    help=f"Commit despite these kinds of loss: {', '.join(loss.word for loss in Loss)}, or all.",
)
@click.option("--strict", is_flag=True, help="Import nothing even if there is only a harmless note.")
@click.option("--follow", is_flag=True, help="Copy a PostgreSQL URL, and then keep applying its changes. Resumes.")
@click.option("--cut-over", is_flag=True, help="Finish what --follow began, once the source's writers have stopped.")
@click.option("--abandon", is_flag=True, help="Give up what --follow began, and remove its slot from the source.")
@without_archive_option
@click.option(
    "--format",
    type=click.Choice(["sqlite", "mysql", "postgresql", "csv", "jsonl", "parquet", "excel"]),
    help="The format of SOURCE.  [default: detected]",
)
@click.option("--keep-case", is_flag=True, help="Do not fold names to lower case.")
@click.option(
    "--type",
    "types",
    multiple=True,
    metavar="[TABLE.]COLUMN=TYPE",
    callback=_parse_types,
    help="The SQL type of a column; repeatable.",
)
@click.option(
    "--collation",
    metavar="source|C|LOCALE",
    help="Sort text as the source does, by code point, or by a locale such as de-DE. A locale is slower, and indexes "
    "then do not serve ranges or ORDER BY on text.  [default: source, if it names its collation]",
)
@click.option("--table", metavar="NAME", help="The table for a data file.  [default: the file's name]")
@click.option(
    "--encoding",
    metavar="NAME",
    callback=_parse_encoding,
    help="The encoding of text without a byte order mark, such as cp1252 for Excel's CSV.  "
    "[default: what a dump declares, or utf-8]",
)
@click.option("--delimiter", metavar="CHAR", callback=_parse_delimiter, help="The field separator of CSV.")
@click.option("--header/--no-header", default=None, help="Whether the first row has the column names.")
@click.option("--quotes", type=click.Choice(["double", "backslash", "none"]), help="How CSV escapes a quote.")
@click.option("--skip-lines", type=click.IntRange(0), metavar="N", help="The number of lines above the table.")
@click.option("--skip-footer", type=click.IntRange(0), metavar="N", help="The number of filled rows below the table.")
@click.option("--pad-rows", is_flag=True, help="Fill short CSV rows with NULL.")
@click.option("--sheet", metavar="NAME", help="The sheet of a workbook, or the key of a JSON array.  [default: all]")
@click.option("--null", metavar="TEXT", help="The field that means NULL.")
@click.option("--decimal", type=click.Choice([".", ","]), help="The decimal separator.")
@click.option("--date-order", type=click.Choice(["dmy", "mdy", "ymd"]), help="How to read a date such as 04/03/24.")
def import_(
    source: str,
    target: str | None,
    dry_run: bool,
    replace: bool,
    data_only: bool,
    append: bool,
    accept: set[Loss],
    strict: bool,
    follow: bool,
    cut_over: bool,
    abandon: bool,
    without_archive: WithoutArchive | None,
    **reading: Any,
) -> None:
    """Import another database or data files into TARGET, in one transaction.

    SOURCE is a SQLite file, a dump of SQLite, MySQL or PostgreSQL, a postgresql:// URL, a CSV, JSON, Parquet or Excel
    file, a folder of such data files, or - for standard input. TARGET is a folder, host:port or a URL.

    If the import would lose, change or guess something, it commits nothing, and lists what --accept must allow.

    Exit codes: 0 imported, 1 failed, 2 wrong usage or no connection to TARGET, 130 interrupted.
    """
    import exdbsql
    from exdbsql.shell.importing.steps import Options
    from exdbsql.shell.importing.tolerance import Tolerance

    if accept and strict:
        raise click.UsageError("--accept and --strict cannot be combined")
    if replace and append:
        raise click.UsageError("--replace and --append cannot be combined")
    if dry_run and (data_only or append):
        raise click.UsageError("--dry-run prints the DDL, and --data-only and --append run none")
    if reading["collation"] is not None and (data_only or append or not reading["collation"]):
        raise click.UsageError(
            "--collation takes source or a locale, and applies only to tables that the import creates"
        )
    step = "--abandon" if abandon else "--cut-over" if cut_over else "--follow" if follow else None
    if step:
        others = {"dry_run": dry_run, "replace": replace, "data_only": data_only, "append": append, **reading}
        _check_move(step, source, others | {"cut_over": cut_over and abandon})
    if not source or not (target or dry_run or abandon):
        raise click.UsageError("give a SOURCE, and a TARGET such as ./data or --dry-run")
    options = Options(append=data_only or append, **reading)
    tolerance = Tolerance(accept, strict)
    if_exists: IfExists = "replace" if replace else "append" if append else "refuse"
    handler = signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that temporary files are removed
    held = ExitStack()
    try:
        place = or_exit(lambda: _place(target), code=2) if target and not dry_run else None
        if place and without_archive:  # The first connection to a directory decides for the later ones.
            held.enter_context(
                closing(or_exit(lambda: exdbsql.connect(place, without_archive=without_archive), code=2))
            )
        if step:
            or_exit(lambda: _move(step, source, place, options, tolerance))
        elif place:
            or_exit(lambda: _import(source, options, place, if_exists, tolerance))
        else:
            or_exit(lambda: _print_ddl(source, options, tolerance))
    except KeyboardInterrupt as interrupt:
        click.echo(f"exdbsql: interrupted; {str(interrupt) or 'nothing was imported'}", err=True)
        sys.exit(130)
    finally:
        signal.signal(signal.SIGTERM, handler)
        held.close()


def _place(target: str) -> str:
    """Returns the argument for `connect`. Unlike in the shell, a bare word is a folder."""
    from exdbsql.common.address import is_remote_target
    from exdbsql.schema.files.local_paths import database_folder

    if is_remote_target(target) or re.fullmatch(r"[^/]+:\d+", target):
        return locate(target)
    return os.path.abspath(os.path.expanduser(database_folder("TARGET", target)))


def _import(source: str, options: Options, place: str, if_exists: IfExists, tolerance: Tolerance) -> None:
    import exdbsql
    from exdbsql.shell.importing.loading.loader import load
    from exdbsql.shell.importing.sources import open_plan

    outcome = ""
    try:
        with open_plan(source, options) as plan, closing(or_exit(lambda: exdbsql.connect(place), code=2)) as connection:
            report = load(connection, plan, tolerance, if_exists=if_exists, only_data=options.append)
            outcome = "the commit had begun, so the target has either all of the import or none of it"
            connection.session.execute("COMMIT")
            outcome = "the import is complete"
            _print_report(report, plan.remarks)
    except KeyboardInterrupt:
        raise KeyboardInterrupt(outcome) from None


def _check_move(step: str, source: str, options: dict[str, Any]) -> None:
    if not source.startswith(("postgresql://", "postgres://")):
        raise click.UsageError(f"{step} needs a postgresql:// URL as SOURCE")
    for name, value in options.items():
        if value not in (None, False, {}) and name != "collation" and (name, value) != ("format", "postgresql"):
            raise click.UsageError(
                f"{step} and --{'type' if name == 'types' else name.replace('_', '-')} cannot be combined"
            )


def _move(step: str, url: str, place: str | None, options: Options, tolerance: Tolerance) -> None:
    from exdbsql.shell.importing.following import cut_over, first_copy, follower, move
    from exdbsql.shell.importing.tolerance import listed

    def say(line: str) -> None:
        click.echo(visible(line))

    try:
        if step == "--abandon" or place is None:
            move.abandon(url, place, say)
        elif step == "--cut-over":
            for line in listed(cut_over.cut_over(url, place, tolerance, say)):
                click.echo(line)
        else:
            if copied := first_copy.copy(url, place, options, tolerance, say):
                _print_report(*copied)
            follower.follow(url, place, say)
    except KeyboardInterrupt:
        raise KeyboardInterrupt(
            "run the command again to go on; a slot holds WAL until --cut-over or --abandon"
        ) from None


def _print_ddl(source: str, options: Options, tolerance: Tolerance) -> None:
    from exdbsql.shell.importing.loading.loader import definitions
    from exdbsql.shell.importing.sources import open_plan
    from exdbsql.shell.importing.tolerance import listed

    with open_plan(source, options) as plan:
        for definition in definitions(plan):
            click.echo(f"{definition.sql};", color=True)  # otherwise click removes escape sequences from literals
        for line in [*map(visible, plan.remarks), *listed(plan.omissions)]:
            click.echo(f"-- {line}")
        if tolerance.is_strict:
            tolerance.check(plan.omissions)


def _print_report(report: Report, remarks: Sequence[str]) -> None:
    from exdbsql.shell.importing.tolerance import listed
    from exdbsql.shell.importing.translation.names import qualified

    total, tables = sum(report.rows.values()), len(report.rows)
    for name, count in report.rows.items():
        click.echo(f"{count:>{len(f'{total:,}')},}  {visible(qualified(name))}")
    amount = f"{total:,} row{'s' * (total != 1)} into {tables} table{'s' * (tables != 1)}"
    click.echo(f"Imported {amount}." + " The row counts match the source." * report.is_compared)
    for line in [*map(visible, remarks), *listed(report.omissions)]:
        click.echo(line)
