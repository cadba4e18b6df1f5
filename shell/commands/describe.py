r"""Commands that describe the schema: ``\d`` and its variants, and ``\sql``.

They use SHOW and catalog queries, so they work on both local and remote databases.
"""

import difflib
import re
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from exdbsql.common.result import Result
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.catalog import column_of, quoted_name, values_of
from exdbsql.shell.execution.context import CommandError, Context
from exdbsql.shell.render.escaping import visible
from exdbsql.shell.render.local_result import columns

GROUP = "Schema"
_DESCRIPTION = columns(
    ("column", "text"), ("type", "text"), ("nullable", "text"), ("default", "text"), ("comment", "text")
)


@dataclass(frozen=True, slots=True)
class _Kind:
    """A kind of object. The statement `listing` has their names in the column `name`. Errors call one a `noun`."""

    name: str
    listing: str
    noun: str = "relation"

    def show(self, context: Context, pattern: str) -> None:
        """List the objects that fit a pattern."""
        listed = executor.execute(context, self.listing)
        executor.show_rows(context, listed.columns or (), _matching_rows(context, listed, self, pattern))


_TABLES = _Kind("table", "SHOW TABLES")
_INDEXES = _Kind("index", "SHOW INDEXES")
_RELATIONS = "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace"
_SHOWN = "CASE WHEN pg_table_is_visible(c.oid) THEN '' ELSE nspname || '.' END || relname"
"""A name as SHOW TABLES gives it: with its schema only outside the search path."""
_IS_USERS = "nspname NOT IN ('pg_catalog', 'information_schema', 'pg_toast')"
_PLACES = f"SELECT {_SHOWN}, nspname, relname, relkind FROM {_RELATIONS} WHERE {_IS_USERS}"
_VIEWS = _Kind(
    "view",
    f"SELECT {_SHOWN} AS view, btrim(pg_get_viewdef(c.oid), ' ;') AS query FROM {_RELATIONS} "
    f"WHERE relkind = 'v' AND {_IS_USERS} ORDER BY 1",
)
_MATERIALIZED = (
    f"SELECT {_SHOWN} AS view, pg_get_userbyid(relowner) AS owner, relispopulated AS populated{{more}} "
    f"FROM {_RELATIONS} WHERE relkind = 'm' ORDER BY 1"
)
_MATERIALIZED_DETAILS = (
    ", pg_size_pretty(pg_table_size(c.oid)) AS size, coalesce(obj_description(c.oid, 'pg_class'), '') AS comment"
)
_STORAGE = (
    f"SELECT {_SHOWN}, s.storage, pg_size_pretty(s.memory_bytes + s.disk_bytes) FROM {_RELATIONS} "
    "JOIN jsonb_to_recordset(exdb_status()::jsonb -> 'tables') "
    "AS s(database text, schema text, name text, storage text, memory_bytes bigint, disk_bytes bigint) "
    "ON s.database = current_database() AND s.schema = nspname AND s.name = relname"
)
_POLICY_OF = (
    f"SELECT s.on_conflict, s.strict_conflicts, s.on_error = 'quarantine', array_to_string(s.counters, ', ') FROM {_RELATIONS} "
    "JOIN jsonb_to_recordset(exdb_status()::jsonb -> 'tables') "
    "AS s(database text, schema text, name text, on_conflict text, strict_conflicts boolean, on_error text, counters text[]) "
    "ON s.database = current_database() AND s.schema = nspname AND s.name = relname "
    "WHERE c.oid = CAST(:relation AS regclass) "
    "AND (s.on_conflict <> 'error' OR NOT s.strict_conflicts OR s.on_error <> 'abort' OR s.counters <> '{}')"
)
_SEQUENCES = _Kind(
    "sequence",
    f"SELECT {_SHOWN} AS sequence, data_type AS type, start_value AS start, increment_by AS increment, "
    f"last_value AS last FROM {_RELATIONS} JOIN pg_sequences ON schemaname = nspname AND sequencename = relname "
    "ORDER BY 1",
)
_SCHEMAS = _Kind(
    "schema",
    "SELECT nspname AS schema, pg_get_userbyid(nspowner) AS owner FROM pg_namespace "
    "WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' ORDER BY 1",
    noun="schema",
)
_EXTENSIONS = _Kind(
    "extension",
    "SELECT extname AS extension, extversion AS version, nspname AS schema, obj_description(e.oid, 'pg_extension') "
    "AS comment FROM pg_extension e JOIN pg_namespace n ON n.oid = extnamespace ORDER BY 1",
)
_TYPES = f"""
SELECT nspname AS schema, typname AS type,
    CASE typtype WHEN 'e' THEN 'enum' WHEN 'c' THEN 'composite' WHEN 'd' THEN 'domain' ELSE 'range' END AS kind,
    CASE typtype WHEN 'd' THEN format_type(typbasetype, typtypmod)
    WHEN 'c' THEN (SELECT string_agg(quote_ident(attname) || ' ' || format_type(atttypid, atttypmod), ', '
        ORDER BY attnum) FROM pg_attribute WHERE attrelid = typrelid)
    ELSE (SELECT string_agg(enumlabel, ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid)
    END AS definition, coalesce(obj_description(t.oid, 'pg_type'), '') AS comment
FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace
WHERE (typtype IN ('e', 'd') OR typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c')) AND {_IS_USERS}
ORDER BY 1, 2"""
_ROLES = _Kind(
    "role",
    "SELECT rolname AS role, rolcanlogin AS login, rolsuper AS superuser, rolcreaterole AS createrole, "
    "(SELECT string_agg(pg_get_userbyid(roleid), ', ') FROM pg_auth_members WHERE member = r.oid) AS member_of "
    "FROM pg_roles r WHERE rolname !~ '^pg_' ORDER BY rolname",
    noun="role",
)
_PRIVILEGES = _Kind(
    "relation",
    f"SELECT {_SHOWN} AS relation, pg_get_userbyid(relowner) AS owner, array_to_string(relacl, ', ') AS privileges, "
    "(SELECT string_agg(attname || ': ' || array_to_string(attacl, ', '), '; ' ORDER BY attnum) "
    "FROM pg_attribute WHERE attrelid = c.oid) AS column_privileges "
    f"FROM {_RELATIONS} WHERE relkind NOT IN ('i', 'I', 'c') AND {_IS_USERS} ORDER BY 1",
)
_COMPOSITES = f"SELECT {_SHOWN} AS type FROM {_RELATIONS} WHERE relkind = 'c' ORDER BY 1"
_KINDS = (_TABLES, _VIEWS, _SEQUENCES, _INDEXES)

_COLUMNS_OF = """
SELECT a.attname, format_type(a.atttypid, a.atttypmod), a.attnotnull, pg_get_expr(d.adbin, d.adrelid, true), a.attidentity,
    a.attgenerated, col_description(a.attrelid, a.attnum)
FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = CAST(:relation AS regclass) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum"""
_INDEXES_OF = """
SELECT i.relname, pg_get_indexdef(x.indexrelid, 0, true), x.indisunique
FROM pg_index x JOIN pg_class i ON i.oid = x.indexrelid
WHERE x.indrelid = CAST(:relation AS regclass) ORDER BY i.relname"""
_CONSTRAINTS_OF = """
SELECT conname, contype, pg_get_constraintdef(oid, true) FROM pg_constraint
WHERE conrelid = CAST(:relation AS regclass) ORDER BY conname"""
_REFERENCES_TO = """
SELECT CAST(CAST(conrelid AS regclass) AS text), conname, pg_get_constraintdef(oid) FROM pg_constraint
WHERE contype = 'f' AND confrelid = CAST(:relation AS regclass) ORDER BY 1, 2"""
_PARTITION_KEY_OF = "SELECT pg_get_partkeydef(CAST(:relation AS regclass))"
_BOUNDS_OF = """
SELECT CAST(CAST({} AS regclass) AS text), pg_get_expr(relpartbound, oid) FROM pg_inherits JOIN pg_class ON oid = inhrelid
WHERE {} = CAST(:relation AS regclass) ORDER BY 1"""
_TRIGGERS_OF = """
SELECT tgname, pg_get_triggerdef(oid, true), tgenabled FROM pg_trigger
WHERE tgrelid = CAST(:relation AS regclass) AND NOT tgisinternal ORDER BY 1"""
_TRIGGER_HEADINGS = {
    "O": "Triggers:",
    "D": "Disabled triggers:",
    "A": "Triggers firing always:",
    "R": "Triggers firing on replica only:",
}
_COMMENT_OF = "SELECT obj_description(CAST(:relation AS regclass), 'pg_class')"
_QUALIFIED = re.compile(r'((?:"[^"]*")+|[^".]+)\.(.+)')
_QUERY_OF = "SELECT pg_get_viewdef(CAST(:relation AS regclass))"


def describe(context: Context, argument: str) -> None:
    """``\\d [NAME]``: what the name or pattern means; alone, the lists of everything that there is."""
    if not argument:
        _list_everything(context)
        return
    known: list[str] = []
    for kind in _KINDS:
        listed = executor.execute(context, kind.listing)
        names = values_of(listed, kind.name)
        found = _matching(context, names, argument)
        for name in found if kind in (_TABLES, _VIEWS) else ():
            _describe_relation(context, kind, name, listed)
        if found and kind not in (_TABLES, _VIEWS):
            executor.show_rows(context, listed.columns or (), _matching_rows(context, listed, kind, argument))
        if found:
            return
        known += names
    composites = _matching(context, values_of(executor.execute(context, _COMPOSITES), "type"), argument)
    for name in composites:
        context.output.line(f'Composite type "{name}"')
        executor.show_rows(
            context, _DESCRIPTION[:2], [row[:2] for row in _ask(context, _COLUMNS_OF, name)], footer=False
        )
    if composites:
        return
    raise CommandError(_not_found(argument, known))


def _list_everything(context: Context) -> None:
    """Tables and indexes; the rest where there is any."""
    for kind in (_TABLES, _INDEXES, _VIEWS, _SEQUENCES):
        listed = executor.execute(context, kind.listing)
        if listed.rows or kind in (_TABLES, _INDEXES):
            executor.show(context, listed)


def list_stored_tables(context: Context, argument: str) -> None:
    """``\\dt+ [PATTERN]``"""
    listed = executor.execute(context, _TABLES.listing)
    stored = {name: rest for name, *rest in context.link.execute(_STORAGE).rows}
    shown = columns(*((one.name, one.type_name) for one in listed.columns or ()), ("storage", "text"), ("size", "text"))
    rows = [(*row, *stored.get(row[0], (None, None))) for row in _matching_rows(context, listed, _TABLES, argument)]
    executor.show_rows(context, shown, rows)


def list_types(context: Context, argument: str) -> None:
    """``\\dT [PATTERN]``"""
    result = executor.execute(context, _TYPES)
    executor.show_rows(context, result.columns or (), [row for row in result.rows if fits_in(argument, *row[:2])])


def show_sql(context: Context, argument: str) -> None:
    """``\\sql NAME``"""
    if not argument:
        raise CommandError("\\sql takes the name of a table or view")
    tables = values_of(executor.execute(context, _TABLES.listing), "table")
    views = values_of(executor.execute(context, _VIEWS.listing), "view")
    texts = [
        str(executor.execute(context, f"SHOW CREATE TABLE {_sql_name(context, n)}").rows[0][-1])
        for n in _matching(context, tables, argument)
    ]
    for name in _matching(context, views, argument):
        query = str(_ask(context, _QUERY_OF, name)[0][0]).strip(" ;")
        texts.append(f"CREATE VIEW {_sql_name(context, name)} AS {query};")
    if not texts:
        raise CommandError(_not_found(argument, [*tables, *views]))
    for text in texts:
        context.output.show(text.split("\n"), context.settings)


def _ask(context: Context, sql: str, relation: str) -> Sequence[tuple[Any, ...]]:
    """The rows of a question to the catalog about one relation."""
    return context.link.execute(sql, {"relation": _sql_name(context, relation)}).rows


def _sql_name(context: Context, name: str) -> str:
    """SQL for a listed name, in which a dot may or may not separate a schema."""
    for shown, schema, own, _ in context.link.execute(_PLACES).rows if "." in name else ():
        if shown == name != own:
            return f"{quoted_name(schema)}.{quoted_name(own)}"
    return quoted_name(name)


def _matching(context: Context, names: list[str], pattern: str) -> list[str]:
    """The listed names that fit a pattern, which may name a schema."""
    places = context.link.execute(_PLACES).rows if _QUALIFIED.fullmatch(pattern) else ()
    found = {own if kind in "iI" else shown for shown, schema, own, kind in places if fits_in(pattern, schema, own)}
    return [name for name in names if name in found or _fits(pattern, name)]


def fits_in(pattern: str, schema: str, name: str) -> bool:
    """Whether an object fits a pattern, which may name a schema. The empty pattern fits all."""
    parts = _QUALIFIED.fullmatch(pattern)
    return _fits(pattern or "*", name) if parts is None else _fits(parts[1], schema) and _fits(parts[2], name)


def _fits(pattern: str, name: str) -> bool:
    """An unquoted pattern is folded like a name and may contain ``*`` and ``?``."""
    if pattern.startswith('"') and pattern.endswith('"') and len(pattern) > 1:
        return name == pattern[1:-1].replace('""', '"')
    return fnmatchcase(name, pattern.lower())


def _matching_rows(context: Context, listed: Result, kind: _Kind, pattern: str) -> list[tuple[Any, ...]]:
    """Return the rows of a listing whose name fits. A pattern that fits none is an error."""
    place, names = column_of(listed, kind.name), values_of(listed, kind.name)
    wanted = set(_matching(context, names, pattern or "*"))
    rows = [row for row in listed.rows if row[place] in wanted]
    if pattern and not rows:
        raise CommandError(_not_found(pattern, names, kind.noun))
    return rows


def _not_found(name: str, known: list[str], what: str = "relation") -> str:
    close = difflib.get_close_matches(name.strip('"').lower(), known, n=1)
    hint = f'; did you mean "{close[0]}"?' if close else ""
    return f'{what} "{name}" does not exist{hint}'


def _describe_relation(context: Context, kind: _Kind, name: str, listed: Result) -> None:
    """A table or a view: its columns, and below them what else there is to know."""
    query = _below_view(context, name)
    if kind is _VIEWS:
        context.output.line(f'View "{name}"')
    else:
        (of_kind,) = (row[column_of(listed, "kind")] for row in listed.rows if row[column_of(listed, "table")] == name)
        for policy, is_strict, holds, counters in (
            _ask(context, _POLICY_OF, name) if of_kind.lower() == "distributed" else ()
        ):
            of_kind += f", on conflict {visible(policy)}" + ("" if is_strict else ", no strict conflicts")
            of_kind += ", quarantine" if holds else ""
            of_kind += f", counters {visible(counters)}" if counters else ""
        context.output.line(f'{"Materialized view" if query else "Table"} "{name}" ({of_kind})')
    rows = [
        (column, type_name, "not null" if not_null else "", _default(default, identity, generated), comment or "")
        for column, type_name, not_null, default, identity, generated, comment in _ask(context, _COLUMNS_OF, name)
    ]
    width = None if any(row[-1] for row in rows) else -1
    executor.show_rows(context, _DESCRIPTION[:width], [row[:width] for row in rows], footer=False)
    for (comment,) in _ask(context, _COMMENT_OF, name):
        if comment:
            context.output.line(f"Comment: {visible(comment)}")
    for line in (*(() if kind is _VIEWS else _below_table(context, name)), *query, *_triggers(context, name)):
        context.output.line(line)
    context.output.line()


def _default(expression: str | None, identity: str, generated: str) -> str:
    if identity:
        return f"generated {'always' if identity == 'a' else 'by default'} as identity"
    return f"generated always as ({expression}) stored" if generated else expression or ""


def _below_view(context: Context, name: str) -> list[str]:
    """The query of a view or materialized view. A table has none."""
    ((query,),) = _ask(context, _QUERY_OF, name)
    return ["Query:", *(f"    {line}" for line in query.strip(" ;").split("\n"))] if query else []


def _below_table(context: Context, name: str) -> list[str]:
    """What psql writes under a table: keys, indexes, checks, the foreign keys in both directions, and partitions."""
    constraints = _ask(context, _CONSTRAINTS_OF, name)
    keys = {constraint: definition for constraint, kind, definition in constraints if kind in "pux"}
    indexes = sorted(_ask(context, _INDEXES_OF, name), key=lambda row: _order(keys.get(row[0])))
    sections = {
        "Indexes:": [f'"{index}" {keys.get(index) or _index_text(text, unique)}' for index, text, unique in indexes],
        "Checks:": [f'"{constraint}" {text}' for constraint, kind, text in constraints if kind == "c"],
        "Foreign keys:": [f'"{constraint}" {text}' for constraint, kind, text in constraints if kind == "f"],
        "Referenced by:": [f'table {table} "{key}" {text}' for table, key, text in _ask(context, _REFERENCES_TO, name)],
        "Partition of:": [" ".join(row) for row in _ask(context, _BOUNDS_OF.format("inhparent", "inhrelid"), name)],
        "Partition key:": [key for (key,) in _ask(context, _PARTITION_KEY_OF, name) if key],
        "Partitions:": [" ".join(row) for row in _ask(context, _BOUNDS_OF.format("inhrelid", "inhparent"), name)],
    }
    return _section_lines(sections)


def _triggers(context: Context, name: str) -> list[str]:
    sections: dict[str, list[str]] = {heading: [] for heading in _TRIGGER_HEADINGS.values()}
    for _, definition, state in _ask(context, _TRIGGERS_OF, name):
        sections[_TRIGGER_HEADINGS[state]].append(visible(definition.partition(" TRIGGER ")[2]))
    return _section_lines(sections)


def _section_lines(sections: dict[str, list[str]]) -> list[str]:
    return [line for head, lines in sections.items() if lines for line in (head, *(f"    {line}" for line in lines))]


def _order(key: str | None) -> int:
    """The primary key comes first, then other constraints, then indexes."""
    return 2 if key is None else 0 if key.startswith("PRIMARY") else 1


def _index_text(definition: str, unique: bool) -> str:
    """What an index is over, out of the statement that makes it."""
    method, _, keys = definition.partition(" USING ")[2].partition(" ")
    return f"{'UNIQUE ' if unique else ''}INDEX {'' if method == 'btree' else f'USING {method} '}{keys}"


COMMANDS = (
    Command("d", "[NAME]", "describe an object, or list all objects", GROUP, describe, completes="relation"),
    Command(
        "dt",
        "[PATTERN]",
        "list tables, with * and ? in the pattern",
        GROUP,
        _TABLES.show,
        ("tables",),
        "table",
        run_verbose=list_stored_tables,
    ),
    Command("di", "[PATTERN]", "list indexes", GROUP, _INDEXES.show, ("indexes",), "index"),
    Command("dv", "[PATTERN]", "list views", GROUP, _VIEWS.show, completes="table"),
    Command(
        "dm",
        "[PATTERN]",
        "list materialized views; + adds size and comment",
        GROUP,
        _Kind("view", _MATERIALIZED.format(more=""), "materialized view").show,
        completes="table",
        run_verbose=_Kind("view", _MATERIALIZED.format(more=_MATERIALIZED_DETAILS), "materialized view").show,
    ),
    Command("ds", "[PATTERN]", "list sequences", GROUP, _SEQUENCES.show),
    Command("dn", "[PATTERN]", "list schemas", GROUP, _SCHEMAS.show),
    Command("dT", "[PATTERN]", "list enums, domains and composite types", GROUP, list_types),
    Command("dx", "[PATTERN]", "list extensions", GROUP, _EXTENSIONS.show),
    Command("du", "[PATTERN]", "list roles", GROUP, _ROLES.show),
    Command("dp", "[PATTERN]", "list owners and privileges", GROUP, _PRIVILEGES.show, (), "table"),
    Command("sql", "NAME", "show the DDL of a table or view", GROUP, show_sql, ("schema",), "table"),
)
