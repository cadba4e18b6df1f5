r"""Commands that describe functions, procedures and aggregates: ``\df`` and ``\sf``."""

import re
from functools import partial
from typing import Any, Final

from exdbsql.schema.extensions.manifests import manifests
from exdbsql.shell.commands.describe import GROUP, fits_in
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context
from exdbsql.shell.render.local_result import columns

_ROUTINES: Final = """
SELECT nspname AS schema, proname AS name, pg_get_function_result(p.oid) AS result,
    pg_get_function_arguments(p.oid) AS arguments,
    CASE prokind WHEN 'a' THEN 'agg' WHEN 'p' THEN 'proc' ELSE 'func' END AS type{details},
    pg_function_is_visible(p.oid)
FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace JOIN pg_language l ON l.oid = prolang
WHERE nspname <> 'pg_catalog' ORDER BY 1, 2, 4"""
_DETAILS: Final = """,
    CASE provolatile WHEN 'i' THEN 'immutable' WHEN 's' THEN 'stable' ELSE 'volatile' END AS volatility,
    pg_get_userbyid(proowner) AS owner, CASE WHEN prosecdef THEN 'definer' ELSE 'invoker' END AS security,
    coalesce(array_to_string(proacl, ', '), '') AS privileges, lanname AS language,
    coalesce(pg_get_function_sqlbody(p.oid), prosrc) AS source,
    coalesce(obj_description(p.oid, 'pg_proc'), '') AS comment"""
_BODY_START: Final = re.compile(r"AS |BEGIN |RETURN ")


def list_routines(context: Context, pattern: str, details: str = "") -> None:
    """``\\df[+] [PATTERN]``. As in psql, only a pattern finds built-in functions, and only a schema hidden routines."""
    listed = executor.execute(context, _ROUTINES.format(details=details))
    own = [row[:-1] for row in listed.rows if fits_in(pattern, *row[:2]) and (row[-1] or "." in pattern)]
    built_in = _built_in(pattern) if pattern else []
    if own or not built_in:
        executor.show_rows(context, (listed.columns or ())[:-1], own)
    if built_in:
        executor.show_rows(context, columns(("function", "text"), ("result", "text"), ("arguments", "text")), built_in)


def _built_in(pattern: str) -> list[tuple[Any, ...]]:
    """The built-in functions with fixed argument types."""
    from exdbsql.engine.query.functions.registry import REGISTRY  # loads the engine

    rows = {
        (
            name,
            "SETOF " * bool(one.rows) + ("record" if len(one.rows or ()) > 1 else _type_name(one.result)),
            ", ".join(map(_type_name, one.args)),
        )
        for entries in (REGISTRY, *(REGISTRY.of(one) for one in manifests() if one.version is None))
        for name, overloads in entries.functions.items()
        if fits_in(pattern, "pg_catalog", name)
        for one in overloads
    }
    return sorted(rows)


def _type_name(kind: object) -> str:
    return str(getattr(kind, "name", kind))


def routine_definition(context: Context, name: str) -> str:
    """The CREATE OR REPLACE statement of ``NAME[(TYPES)]``."""
    query = f"SELECT pg_get_functiondef(CAST(:name AS {'regprocedure' if name.endswith(')') else 'regproc'}))"
    return str(context.link.execute(query, {"name": name}).rows[0][0]).rstrip("\n")


def show_routine(context: Context, name: str, *, numbered: bool = False) -> None:
    """``\\sf[+] NAME[(TYPES)]``. Lines are numbered as in error messages, from the start of the body."""
    if not name:
        raise CommandError("\\sf takes the name of a function or procedure")
    lines = routine_definition(context, name).split("\n")
    if numbered:
        start = next(at for at, line in enumerate(lines) if _BODY_START.match(line))
        lines = [f"{at - start + 1 if at >= start else '':<7} {line}" for at, line in enumerate(lines)]
    context.output.show(lines, context.settings)


COMMANDS = (
    Command(
        "df",
        "[PATTERN]",
        "list functions, procedures and aggregates; + adds details",
        GROUP,
        list_routines,
        completes="routine",
        run_verbose=partial(list_routines, details=_DETAILS),
    ),
    Command(
        "sf",
        "NAME[(TYPES)]",
        "show the definition of a function or procedure; + numbers its lines",
        GROUP,
        show_routine,
        completes="routine",
        run_verbose=partial(show_routine, numbered=True),
    ),
)
