"""Names of functions and types that other dialects have and PostgreSQL lacks."""

from dataclasses import replace
from typing import Final

from exdbsql.schema.syntax import nodes as syntax

_FUNCTIONS: Final = {
    alias: name
    for name, aliases in {
        "bool_and": "booland_agg logical_and",
        "bool_or": "boolor_agg logical_or",
        "coalesce": "ifnull nvl",
        "gen_random_uuid": "generate_uuid uuid uuid_string",
        "length": "len",
        "log": "log2",
        "lower": "lcase",
        "lpad": "leftpad",
        "random": "rand",
        "rpad": "rightpad",
        "sign": "signum",
        "starts_with": "startswith",
        "stddev": "stdev",
        "string_agg": "group_concat",
        "strpos": "charindex instr locate str_position",
        "trunc": "truncate",
        "upper": "ucase",
        "var_pop": "variance_pop",
        "var_samp": "variance_samp",
        "version": "current_version",
    }.items()
    for alias in aliases.split()
}
TYPES: Final = {"binary": "bytea", "double": "double precision", "nchar": "character"}


def standard_call(node: syntax.Call) -> syntax.Call:
    """The call as PostgreSQL spells it."""
    name = _FUNCTIONS.get(node.name)
    if name is None:
        return node
    args = node.args[::-1] if node.name in ("charindex", "locate") else node.args
    return replace(node, name=name, args=[syntax.Number(node.start, "2"), *args] if node.name == "log2" else args)


def column_name(function: str) -> str:
    """The name of the result column of such a function."""
    name = _FUNCTIONS.get(function, function)
    return name if name == function else {"strpos": "position", "var_samp": "variance"}.get(name, name)
