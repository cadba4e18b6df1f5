"""Translates indexes, checks and foreign keys."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.mysql.clauses import Clauses
from exdbsql.shell.importing.mysql.definitions import Key, SourceTable
from exdbsql.shell.importing.mysql.dump import SourceName
from exdbsql.shell.importing.mysql.tables import TargetTable
from exdbsql.shell.importing.steps import Definition, Name, Omission
from exdbsql.shell.importing.translation.expressions import UntranslatableError
from exdbsql.shell.importing.translation.names import Namespace, literal, qualified, quote

_ACTIONS: Final = [
    f"ON {event} {action}"
    for event in ("DELETE", "UPDATE")
    for action in ("CASCADE", "RESTRICT", "SET NULL", "SET DEFAULT", "NO ACTION")
]


def primary_key(table: TargetTable) -> list[str]:
    """Returns the clause for CREATE TABLE, if the table has a primary key."""
    return [f"PRIMARY KEY ({_columns(table, key.body)})" for key in table.source.keys if key.kind == "PRIMARY"]


def primary_key_columns(table: TargetTable) -> list[str]:
    """Returns their names in the target."""
    parts = (part for key in table.source.keys if key.kind == "PRIMARY" for part in Clauses(key.body).split())
    return [_column(table, part.value()) for part in parts]


def linked_columns(tables: Iterable[SourceTable]) -> Iterator[tuple[SourceName, str]]:
    """Yields the columns on both sides of each foreign key, in lower case."""
    for table in tables:
        for key in table.keys:
            if (options := Clauses(key.options)).accept("REFERENCES"):
                sides = ((table.database, table.name), key.body), (options.path(table.database), options.group())
                yield from ((name, part.value().lower()) for name, body in sides for part in Clauses(body).split())


def translate_key(
    key: Key, table: TargetTable, tables: Mapping[SourceName, TargetTable], names: Namespace, constraints: Namespace
) -> Iterator[Definition | Omission]:
    """Yields the statements that follow the rows. `names` belongs to the schema, and `constraints` to the table."""
    kind = {"CHECK": "check", "FOREIGN": "foreign key"}.get(key.kind, "index")
    subject = f'{kind} "{key.name or key.body}" of "{table.source.name}"'
    options = Clauses(key.options)
    options.accept("USING BTREE", "USING HASH")
    is_rule = kind != "index" or key.kind in ("PRIMARY", "UNIQUE")
    verdict = Finding.LOST_RULE if is_rule else Finding.LOST_INDEX
    if kind == "check" and options.accept("NOT ENFORCED"):
        yield Omission(subject, "it is not enforced in the source", Finding.NO_EFFECT)
        return
    differences = table.translator.collect_differences()
    try:
        if kind == "index":
            merging = table.source.merging if key.kind == "UNIQUE" else ""
            for sql in _index(key, options, table, names):
                yield Definition(merging + subject, sql, required=bool(merging))
        else:
            clause = _check(key, table) if kind == "check" else _foreign_key(key, options, table, tables)
            label = f"CONSTRAINT {quote(constraints.add(key.name))} " if key.name else ""
            yield Definition(subject, f"ALTER TABLE {qualified(table.name)} ADD {label}{clause}")
        yield from (Omission(subject, each, verdict) for each in sorted(differences))
        if options:
            yield Omission(subject, f"{options.rest()} is left out", Finding.NO_EFFECT if kind == "index" else verdict)
    except UntranslatableError as error:
        yield Omission(subject, str(error), verdict)


def _index(key: Key, options: Clauses, table: TargetTable, names: Namespace) -> Iterator[str]:
    if key.kind not in {"PRIMARY", "UNIQUE", "KEY", "INDEX"}:
        raise UntranslatableError(f"{key.kind} indexes are not translated")
    unique = key.kind in {"PRIMARY", "UNIQUE"}
    parts, collated = (
        ", ".join(_index_part(part, table, templates, unique=unique) for part in Clauses(key.body).split())
        for templates in ({}, table.unique_keys)
    )
    # In MySQL, the name is unique only within the table.
    own, prefix = key.name or "key", table.name.name
    wanted = own if prefix.lower() in own.lower() and len(own) > len(prefix) else f"{prefix}_{own}"
    if key.kind != "PRIMARY" or "(" in key.body:
        name = names.add(wanted)
        yield f"CREATE {'UNIQUE ' if unique else ''}INDEX {quote(name)} ON {qualified(table.name)} ({parts})"
        if options.accept("COMMENT"):
            yield f"COMMENT ON INDEX {qualified(Name(table.name.schema, name))} IS {literal(options.value())}"
    if unique and collated != parts:  # Queries and foreign keys need the plain index.
        yield f"CREATE UNIQUE INDEX {quote(names.add(f'{wanted}_collated'))} ON {qualified(table.name)} ({collated})"


def _index_part(part: Clauses, table: TargetTable, templates: Mapping[str, str], *, unique: bool) -> str:
    """A prefix matters only in a unique index. Another index takes the whole column, so that queries can use it."""
    if expression := part.group():
        sql = f"({table.translator.value(expression, table.relation)})"
    else:
        sql = quote(_column(table, name := part.value()))
        if (length := part.group()) and unique:
            sql = f"substr({sql}, 1, {Clauses(length).integer()})"
        sql = templates.get(name.lower(), "{}").format(sql)
    return f"{sql} DESC" if part.accept("DESC") else sql


def _check(key: Key, table: TargetTable) -> str:
    return f"CHECK ({table.translator.value(key.body, table.relation, 'boolean')})"


def _foreign_key(key: Key, options: Clauses, table: TargetTable, tables: Mapping[SourceName, TargetTable]) -> str:
    options.accept("REFERENCES")
    name = options.path(table.source.database)
    if name not in tables:
        raise UntranslatableError(f'table "{name[1]}" is not in the dump')
    parent = f"{qualified(tables[name].name)} ({_columns(tables[name], options.group())})"
    sql = f"FOREIGN KEY ({_columns(table, key.body)}) REFERENCES {parent}"
    while action := options.accept(*_ACTIONS):
        sql += f" {action}"
    return sql


def _columns(table: TargetTable, body: str) -> str:
    return ", ".join(quote(_column(table, part.value())) for part in Clauses(body).split())


def _column(table: TargetTable, name: str) -> str:
    if name.lower() not in table.columns:
        raise UntranslatableError(f'table "{table.source.name}" has no column "{name}"')
    return table.columns[name.lower()].name
