"""Cluster commands. Each runs a SQL statement, so it works on both local and remote databases."""

from functools import partial
from itertools import pairwise

from exdbsql.shell.commands.general import connection_info
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.connection.words import words
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context
from exdbsql.shell.render.settings import HUMAN_FORMATS

_GROUP = "Cluster"
_SUM = "sum"


def _show(what: str, context: Context, argument: str) -> None:
    executor.show(context, executor.execute(context, f"SHOW {what}"))


def quorum(context: Context, argument: str) -> None:
    """``\\quorum``: each node's rank and what it counts, then the sum in words below the table.

    The database gives the sum as the last row, so that it is there for every client; people read it better as a
    sentence.
    """
    result = executor.execute(context, "SHOW QUORUM")
    rows = list(result.rows)
    if context.settings.format not in HUMAN_FORMATS or not rows or rows[-1][0] != _SUM:
        executor.show(context, result)
        return
    *members, (_, _, _, _, reason) = rows
    executor.show_rows(context, result.columns or (), members, footer=False)
    context.output.line(f"{reason[:1].upper()}{reason[1:]}.")
    missing = [f"node {node} (rank {rank})" for node, _, rank, _, state in members if state == "offline" and rank]
    if missing:
        context.output.line(f"Missing: {', '.join(missing)}.")


def status(context: Context, argument: str) -> None:
    """``\\status``: connection, cluster and quorum in one page."""
    connection_info(context, "")
    for what in ("CLUSTER", "NODES"):
        _show(what, context, "")
    quorum(context, "")


def scatter(context: Context, argument: str) -> None:
    """``\\scatter``"""
    executor.show(context, executor.execute(context, exchange_statement("SCATTER", "TO", argument)))


def gather(context: Context, argument: str) -> None:
    """``\\gather``"""
    executor.show(context, executor.execute(context, exchange_statement("GATHER", "FROM", argument)))


def detach(context: Context, argument: str) -> None:
    """``\\detach``"""
    if argument:
        raise CommandError("\\detach takes no argument: it detaches the connected node")
    executor.show(context, executor.execute(context, "ALTER CLUSTER DETACH"))


def attach(context: Context, argument: str) -> None:
    """``\\attach [discard]``"""
    if argument.lower() not in ("", "discard"):
        raise CommandError(
            "\\attach accepts only the argument discard, which saves local changes to a file on the node before joining"
        )
    discard = " DISCARD LOCAL CHANGES" if argument else ""
    executor.show(context, executor.execute(context, f"ALTER CLUSTER ATTACH{discard}"))


def exchange_statement(verb: str, direction: str, argument: str) -> str:
    """The statement for ``\\scatter x, y to 1 2``; ``all`` (the default) stands for every table and every node. ON CONFLICT may follow.

    Raises:
        CommandError: the nodes are not numbers, or stand where tables do.
    """
    found, end = [word for word in words(argument) if word.text != ","], ""
    if any(word.upper == "WHERE" for word in found):
        raise CommandError(f"\\{verb.lower()} takes no condition; use {verb} table WHERE (condition) {direction} node")
    for at, (word, following) in enumerate(pairwise(found)):
        if (word.upper, following.upper) == ("ON", "CONFLICT"):
            found, end = found[:at], f" {argument[word.start :]}"
            break
    split = next((at for at, word in enumerate(found) if word.upper == direction), len(found))
    tables: list[str] = []
    for at, word in enumerate(found[:split]):
        is_qualified = at > 0 and "." in (word.text, found[at - 1].text)
        tables.append(tables.pop() + word.text if is_qualified else word.text)
    table_part = ", ".join(tables) or "ALL"
    node_names = [word.text for word in found[split + 1 :]]
    group = " ".join(node_names).upper() or "ALL"
    is_group = group in ("ALL", "CONNECTED")
    if not (is_group or all(map(str.isdecimal, node_names))) or any(map(str.isdecimal, tables)):
        raise CommandError(f"\\{verb.lower()} takes tables, then {direction.lower()} and node ids, all or connected")
    node_part = group if is_group else f"NODE {', '.join(node_names)}"
    return f"{verb} {table_part} {direction} {node_part}{end}"


COMMANDS = (
    Command("nodes", "", "list the cluster's nodes and their states", _GROUP, partial(_show, "NODES"), ("n",)),
    Command("cluster", "", "show this node's cluster state", _GROUP, partial(_show, "CLUSTER")),
    Command("quorum", "", "show ranks and whether this node has a quorum", _GROUP, quorum),
    Command("status", "", "show connection, cluster and quorum status", _GROUP, status),
    Command("scatter", "[TABLES] [to NODES]", "push changes of DISTRIBUTED tables", _GROUP, scatter, (), "table"),
    Command("gather", "[TABLES] [from NODES]", "pull changes of DISTRIBUTED tables", _GROUP, gather, (), "table"),
    Command("detach", "", "leave the cluster to work locally", _GROUP, detach),
    Command("attach", "[discard]", "rejoin the cluster; discard saves and undoes local changes", _GROUP, attach),
)
