"""Rewrites a call with named arguments (``days => 1``) as a call with positional ones."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax

_PATH: Final = "target path vars={} silent=false"
_PARAMETERS: Final = {
    "make_interval": "years=0 months=0 weeks=0 days=0 hours=0 mins=0 secs=0",
    "uuidv7": "shift",
    "make_date": "year month day",
    "make_time": "hour min sec",
    "make_timestamp": "year month mday hour min sec",
    "make_timestamptz": "year month mday hour min sec timezone",
    "jsonb_insert": "jsonb_in path replacement insert_after=false",
    "jsonb_set": "jsonb_in path replacement create_if_missing=true",
    "jsonb_set_lax": "jsonb_in path replacement create_if_missing=true null_value_treatment=use_json_null",
    **{
        f"jsonb_path_{name}{zone}": _PATH
        for name in ("exists", "match", "query", "query_array", "query_first")
        for zone in ("", "_tz")
    },
    **{
        f"{kind}_{name}": parameters
        for kind in ("json", "jsonb")
        for names, parameters in {
            "array_elements array_elements_text each each_text": "from_json",
            "extract_path extract_path_text": "from_json path_elems",
        }.items()
        for name in names.split()
    },
    "json_populate_record": "base from_json",
    "json_populate_recordset": "base from_json",
    "parse_ident": "str strict=true",
    "pg_options_to_table": "options_array",
    "pg_partition_ancestors": "partitionid",
    "pg_terminate_backend": "pid timeout=0",
}
"""The parameters that have names in PostgreSQL, with the text of their defaults."""


def positional(context: StatementContext, node: syntax.Call) -> syntax.Call:
    """The call with its arguments in order. A default fills each gap before the last argument."""
    if not any(isinstance(arg, syntax.NamedArgument) for arg in node.args):
        return node
    named = by_name(context, node)
    parameters = [one.partition("=") for one in _PARAMETERS.get(node.name, "").split()]
    args = node.args[: len(node.args) - len(named)]
    for name, _, default in parameters[len(args) :]:
        if not named or not (name in named or default):
            break
        args.append(named.pop(name) if name in named else syntax.String(-1, default))
    if named:
        message = f'function {node.name} does not exist with these arguments, of which one is named "{min(named)}"'
        hint = f"its parameters are {', '.join(name for name, _, _ in parameters)}" if parameters else None
        raise context.error(node, message, sqlstate.UNDEFINED_FUNCTION, hint)
    return replace(node, args=args)


def positions_of(function: str, labels: Sequence[str | None], count: int) -> list[int]:
    """The position of each argument among the first `count` parameters of a function. It is empty if they do not fit."""
    parameters = [one.partition("=") for one in _PARAMETERS.get(function, "").split()[:count]]
    known = {name: at for at, (name, _, _) in enumerate(parameters)}
    positions = [at if label is None else known.get(label, count) for at, label in enumerate(labels)]
    is_complete = all(default or at in positions for at, (_, _, default) in enumerate(parameters))
    return positions if is_complete and max(positions) < count else []


def by_name(context: StatementContext, node: syntax.Call) -> dict[str, syntax.Expression]:
    """The named arguments, which must come last and differ in name."""
    named: dict[str, syntax.Expression] = {}
    for arg in node.args:
        if isinstance(arg, syntax.NamedArgument):
            if arg.name in named:
                raise context.error(arg, f'argument name "{arg.name}" used more than once', sqlstate.SYNTAX_ERROR)
            named[arg.name] = arg.value
        elif named:
            raise context.error(arg, "positional argument cannot follow named argument", sqlstate.SYNTAX_ERROR)
    return named
