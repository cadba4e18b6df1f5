"""Prints definitions as canonical DDL, for ``SHOW CREATE TABLE`` and digests. The text parses to equal definitions.

The table kind precedes TABLE and is omitted for replicated tables. Each column has one line, and the constraints follow
the columns. A constraint's name is printed only if it differs from the default name.
"""

from collections.abc import Container, Iterable, Iterator
from dataclasses import replace

from exdbsql.schema.lexer.identifiers import combined_name, quote_name, quote_names, quote_text
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.access import PUBLIC
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY, ConflictPolicy
from exdbsql.schema.model.objects.domains import create_domain_sql
from exdbsql.schema.model.objects.policies import RowSecurity
from exdbsql.schema.model.objects.sequences import SequenceOptions, made_sequence
from exdbsql.schema.model.objects.table import (
    Check,
    Column,
    CommentKey,
    ErrorAction,
    ForeignKey,
    IndexColumn,
    IndexDef,
    OnCommit,
    ReferentialAction,
    Sequence,
    StorageOption,
    Table,
    TableKind,
    UniqueKey,
    View,
)
from exdbsql.schema.model.printing.partition_printer import bound_sql, key_sql
from exdbsql.schema.model.table_rules import default_check_name, has_unique_key, name_parts
from exdbsql.schema.model.text.canonical import called_function
from exdbsql.schema.types.collations import collate_sql
from exdbsql.schema.types.composite_types import Composite, create_composite_sql
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.range_types import RangeType, create_range_sql
from exdbsql.schema.types.sql_types import BIGINT, SqlType
from exdbsql.schema.types.type_names import stored_type_sql


def create_table_sql(
    table: Table, indexes: Iterable[IndexDef] = (), sequences: Iterable[Sequence] = (), explicit: Container[str] = ()
) -> str:
    """``CREATE TABLE ...;`` and a ``CREATE INDEX ...;`` for each of `indexes`, each with its semicolon on its own lines.

    `sequences`: those of identity columns, whose options are printed where they are not the usual ones.
    `explicit`: the kind, the parameters and the names of constraints that are printed even with their usual values.
    """
    kind = "" if table.kind is TableKind.REPLICATED and "kind" not in explicit else f"{table.kind.value} "
    ending = ""
    if table.on_commit is not None:
        kind = "TEMPORARY "
        ending = "" if table.on_commit is OnCommit.PRESERVE_ROWS else f" ON COMMIT {table.on_commit.value}"
    own = {s.owned_by[1]: s for s in sequences if s.owned_by is not None and s.owned_by[0] == table.name}
    table, added = _split_constraints(table, explicit)
    lines = [column_sql(column, table, own.get(column.name)) for column in table.columns]
    lines += _constraint_lines(table, explicit)
    indexes = list(indexes)
    lines += [_named_exclusion(index) for index in indexes if index.exclusion]
    body = ",\n    ".join(lines)
    parameters = storage_clause(
        table.storage, table.on_conflict, table.strict_conflicts, table.on_error, table.counters, explicit
    )
    if table.partition_key is not None:
        parameters = f" PARTITION BY {key_sql(table.partition_key)}{parameters}"
    statements = [f"CREATE {kind}TABLE {quote_name(table.name)} (\n    {body}\n){parameters}{ending};"]
    if table.query is not None:
        head = f"CREATE MATERIALIZED VIEW {quote_name(table.name)} (\n    {body}\n)"
        statements = [f"{head}{parameters} AS {table.query};"]
    return "\n".join(statements + [f"{create_index_sql(index)};" for index in indexes if not index.exclusion] + added)


def attachment_sql(table: Table) -> list[str]:
    """For a partition, the statement that attaches the result of `create_table_sql`."""
    if (place := table.partition_of) is None:
        return []
    return [
        f"ALTER TABLE {quote_name(place.parent)} ATTACH PARTITION {quote_name(table.name)} {bound_sql(place.bound)};"
    ]


def storage_clause(
    storage: StorageOption = "auto",
    on_conflict: ConflictPolicy = NO_POLICY,
    strict_conflicts: bool = False,
    on_error: ErrorAction = "abort",
    counters: tuple[str, ...] = (),
    explicit: Container[str] = (),
) -> str:
    """The WITH clause of a table's parameters, after a space. It omits the defaults that are not `explicit`."""
    parameters = [] if storage == "auto" else [f"storage = {storage}"]
    if on_conflict != NO_POLICY or "on_conflict" in explicit:
        parameters.append(f"on_conflict = {quote_text(str(on_conflict))}")
    if strict_conflicts or "strict_conflicts" in explicit:
        parameters.append(f"strict_conflicts = {str(strict_conflicts).lower()}")
    if on_error != "abort" or "on_error" in explicit:
        parameters.append(f"on_error = {quote_text(on_error)}")
    if counters:
        parameters.append(f"counters = {quote_text(', '.join(map(quote_name, counters)))}")
    return f" WITH ({', '.join(parameters)})" if parameters else ""


def _split_constraints(table: Table, explicit: Container[str]) -> tuple[Table, list[str]]:
    """The table that CREATE TABLE can declare, and the ALTER TABLE statements that add its other constraints."""
    checks = [check for check in table.checks if not check.is_valid]
    keys = [
        key
        for key in table.foreign_keys
        if not key.is_valid
        or (key.parent == table.name and key.parent_columns and not has_unique_key(table, key.parent_columns))
    ]
    added = [f"ALTER TABLE {quote_name(table.name)} ADD {_named_check(table, check, explicit)};" for check in checks]
    added += [f"{add_foreign_key_sql(table, key, explicit)};" for key in keys]
    declared = replace(
        table,
        checks=tuple(check for check in table.checks if check not in checks),
        foreign_keys=tuple(key for key in table.foreign_keys if key not in keys),
    )
    return declared, added


def check_sql(check: Check) -> str:
    """``CHECK (expression) [NOT VALID]``, without the constraint's name."""
    return f"CHECK ({check.expression}){'' if check.is_valid else ' NOT VALID'}"


def _named_check(table: Table, check: Check, explicit: Container[str]) -> str:
    return _named(check.name, default_check_name(table.name, check.expression), check_sql(check), explicit)


def create_type_sql(enum: SqlType) -> str:
    """CREATE TYPE or CREATE DOMAIN, without a semicolon."""
    if isinstance(enum, Composite):
        return create_composite_sql(enum)
    if isinstance(enum, RangeType):
        return create_range_sql(enum)
    if isinstance(enum, Domain):
        return create_domain_sql(enum)
    return f"CREATE TYPE {quote_name(enum.name)} AS ENUM ({', '.join(map(quote_text, enum.labels or ()))})"


def create_index_sql(index: IndexDef) -> str:
    """``CREATE [UNIQUE] INDEX name ON table (columns) ...``, or ALTER TABLE for a constraint, without a semicolon."""
    if index.exclusion:
        return f"ALTER TABLE {quote_name(index.table)} ADD {_named_exclusion(index)}"
    unique = "UNIQUE " if index.unique else ""
    return f"CREATE {unique}INDEX {quote_name(index.name)} ON {quote_name(index.table)} {index_columns_sql(index)}"


def index_columns_sql(index: IndexDef) -> str:
    """``(columns)``, and what else CREATE INDEX says behind the table."""
    text = f"({', '.join(map(_index_column_sql, index.columns))})"
    if index.method != "btree":
        text = f"USING {quote_name(index.method)} {text}"
    text += index_clauses_sql(index)
    return text if index.where is None else f"{text} WHERE {index.where}"


def index_clauses_sql(index: IndexDef) -> str:
    """The clauses between the key and WHERE, each after a space."""
    text = f" INCLUDE ({quote_names(index.include)})" if index.include else ""
    if index.nulls_not_distinct:
        text += " NULLS NOT DISTINCT"
    return f"{text} WITH {options_sql(index.options)}" if index.options else text


def direction_sql(part: IndexColumn) -> str:
    """The sort order of a key part after a space. The default has no text."""
    return " DESC" * part.descending + (" NULLS LAST" if part.descending else " NULLS FIRST") * part.nulls_swapped


def exclusion_sql(index: IndexDef, parts: Iterable[str] | None = None, where: str | None = None) -> str:
    """``EXCLUDE USING method (part WITH operator, ...) ...``. `parts` and `where` replace the stored texts."""
    assert index.exclusion is not None
    pairs = zip(parts or map(_index_column_sql, index.columns), index.exclusion.operators, strict=True)
    text = f"EXCLUDE USING {quote_name(index.method)} ({', '.join(f'{part} WITH {sign}' for part, sign in pairs)})"
    text += index_clauses_sql(index)
    if index.where is not None:
        text += f" WHERE ({where or index.where})"
    return text + timing_sql(index.as_key())


def _named_exclusion(index: IndexDef) -> str:
    return f"CONSTRAINT {quote_name(bare_name(index.name))} {exclusion_sql(index)}"


def options_sql(options: Iterable[tuple[str, str]]) -> str:
    """``(name='value', ...)``, the options of an index or the parameters of an operator class."""
    written = (f"{quote_name(name)}={value if value == 'off' else quote_text(value)}" for name, value in options)
    return f"({', '.join(written)})"


def create_view_sql(view: View) -> str:
    """CREATE VIEW and the statements for its defaults, without the last semicolon."""
    columns = f" ({quote_names(view.columns)})" if view.columns else ""
    kind = "TEMPORARY " if view.is_temporary else ""
    name, check = quote_name(view.name), view.check_option and f" WITH {view.check_option.upper()} CHECK OPTION"
    defaults = (f"ALTER VIEW {name} ALTER {quote_name(column)} SET DEFAULT {text}" for column, text in view.defaults)
    return ";\n".join((f"CREATE {kind}VIEW {name}{columns} AS {view.query}{check}", *defaults))


def create_sequence_sql(sequence: Sequence) -> str:
    """``CREATE SEQUENCE name options``, without a semicolon and without its owner."""
    return f"CREATE SEQUENCE {quote_name(sequence.name)}{_options(sequence, with_type=True)}"


def sequence_owner_sql(sequence: Sequence) -> str:
    """``ALTER SEQUENCE name OWNED BY table.column``, without a semicolon."""
    owner = ".".join(map(quote_name, sequence.owned_by or ())) or "NONE"
    return f"ALTER SEQUENCE {quote_name(sequence.name)} OWNED BY {owner}"


def comment_sql(key: CommentKey, text: str) -> str:
    """``COMMENT ON ... IS 'text'``, without a semicolon."""
    name = quote_name(key.name) if key.name else "DEFAULT"  # the default database
    if key.kind == "COLUMN":
        name = f"{name}.{quote_name(key.part)}"
    elif key.kind == "CONSTRAINT":
        name = f"{quote_name(key.part)} ON {name}"
    return f"COMMENT ON {key.kind} {name} IS {quote_text(text)}"


def foreign_key_sql(key: ForeignKey) -> str:
    """``FOREIGN KEY (columns) REFERENCES parent (columns) ...``, without the constraint's name."""
    parent = f" ({quote_names(key.parent_columns)})" if key.parent_columns else ""
    parts = [f"FOREIGN KEY ({quote_names(key.columns)}) REFERENCES {quote_name(key.parent)}{parent}"]
    if key.match_full:
        parts.append("MATCH FULL")
    if key.on_delete is not ReferentialAction.NO_ACTION:
        columns = f" ({quote_names(key.on_delete_columns)})" if key.on_delete_columns else ""
        parts.append(f"ON DELETE {key.on_delete.value}{columns}")
    if key.on_update is not ReferentialAction.NO_ACTION:
        parts.append(f"ON UPDATE {key.on_update.value}")
    if key.deferrable:
        parts.append("DEFERRABLE INITIALLY DEFERRED" if key.initially_deferred else "DEFERRABLE")
    if not key.is_valid:
        parts.append("NOT VALID")
    return " ".join(parts)


def add_foreign_key_sql(table: Table, key: ForeignKey, explicit: Container[str]) -> str:
    """``ALTER TABLE ... ADD`` for a foreign key, without a semicolon."""
    return f"ALTER TABLE {quote_name(table.name)} ADD {_named_foreign_key(table, key, explicit)}"


def _named_foreign_key(table: Table, key: ForeignKey, explicit: Container[str]) -> str:
    return _named(key.name, combined_name(table.name, key.columns, "fkey"), foreign_key_sql(key), explicit)


def _options(sequence: Sequence, *, with_type: bool, name: str = "") -> str:
    """The options that are not the usual ones, each with a blank before it."""
    usual = made_sequence("", SequenceOptions(type=sequence.type, increment=sequence.increment))
    start = sequence.minimum if sequence.increment > 0 else sequence.maximum
    parts = [f"SEQUENCE NAME {quote_name(name)}"] if name else []
    if with_type and sequence.type != BIGINT:
        parts.append(f"AS {sequence.type}")
    for word, value, standard in (
        ("START WITH", sequence.start, start),
        ("INCREMENT BY", sequence.increment, 1),
        ("MINVALUE", sequence.minimum, usual.minimum),
        ("MAXVALUE", sequence.maximum, usual.maximum),
        ("CACHE", sequence.cache, 1),
    ):
        if value != standard:
            parts.append(f"{word} {value}")
    return "".join(f" {part}" for part in [*parts, *(["CYCLE"] if sequence.cycle else [])])


def _index_column_sql(column: IndexColumn) -> str:
    if column.expression is None:
        part = quote_name(column.name)
    else:
        part = column.expression if called_function(column.expression) else f"({column.expression})"
    part += collate_sql(column.collation)
    part += f" {column.class_sql}" if column.class_sql else ""
    return part + direction_sql(column)


def _identity_sql(column: Column, table: Table, sequence: Sequence | None) -> str:
    options = ""
    if sequence is not None:
        usual = combined_name(table.name, (column.name,), "seq")
        options = _options(sequence, with_type=False, name="" if sequence.name == usual else sequence.name)
    how = column.identity.value if column.identity else ""
    return f"GENERATED {how} AS IDENTITY" + (f" ({options.strip()})" if options else "")


def column_sql(column: Column, table: Table, sequence: Sequence | None) -> str:
    """The definition of a column. `sequence` belongs to its identity."""
    primary = table.declared_primary_key
    in_primary_key = primary is not None and column.name in primary.columns
    parts = [quote_name(column.name), stored_type_sql(column.domain or column.type) + collate_sql(column.collation)]
    if column.default is not None:
        parts.append(f"DEFAULT {column.default}")
    if column.generated is not None:
        parts.append(f"GENERATED ALWAYS AS ({column.generated}) {column.generation_kind.upper()}")
    if column.identity is not None:
        parts.append(_identity_sql(column, table, sequence))
    elif column.not_null and not in_primary_key:
        parts.append("NOT NULL")
    return " ".join(parts)


def _constraint_lines(table: Table, explicit: Container[str]) -> list[str]:
    lines = []
    primary = table.declared_primary_key
    for key in table.unique_keys:
        parts = () if key == primary else name_parts(key.columns, key.include)
        chosen = combined_name(table.name, parts, "pkey" if key == primary else "key")
        lines.append(_named(key.name, chosen, unique_key_sql(key, primary=key == primary)))
    lines += [_named_check(table, check, explicit) for check in table.checks]
    return lines + [_named_foreign_key(table, key, explicit) for key in table.foreign_keys]


def unique_key_sql(key: UniqueKey, *, primary: bool) -> str:
    """``PRIMARY KEY (columns)`` or ``UNIQUE (columns)``, and what is not the usual about it."""
    kind = "PRIMARY KEY" if primary else "UNIQUE NULLS NOT DISTINCT" if key.nulls_not_distinct else "UNIQUE"
    include = f" INCLUDE ({quote_names(key.include)})" if key.include else ""
    return f"{kind} ({quote_names(key.columns)}){include}{timing_sql(key)}"


def timing_sql(key: UniqueKey | ForeignKey) -> str:
    """``DEFERRABLE INITIALLY DEFERRED``, with a blank before it, as far as it is so."""
    return f"{' DEFERRABLE' if key.deferrable else ''}{' INITIALLY DEFERRED' if key.initially_deferred else ''}"


def _named(name: str, chosen: str, constraint: str, explicit: Container[str] = ()) -> str:
    is_implied = name in ("", chosen) and name not in explicit
    return constraint if is_implied else f"CONSTRAINT {quote_name(name)} {constraint}"


def row_security_sql(table: str, security: RowSecurity) -> Iterator[str]:
    """The statements for the switches and the policies of a table."""
    for switch in ["ENABLE"] * security.is_enabled + ["FORCE"] * security.is_forced:
        yield f"ALTER TABLE {quote_name(table)} {switch} ROW LEVEL SECURITY"
    for policy in security.policies:
        name = f"POLICY {quote_name(policy.name)} ON {quote_name(table)}"
        clauses = {
            " AS RESTRICTIVE": not policy.is_permissive,
            f" FOR {policy.command}": policy.command != "ALL",
            f" TO {quote_names(policy.roles)}": policy.roles != (PUBLIC,),
            f" USING ({policy.using})": policy.using,
            f" WITH CHECK ({policy.check})": policy.check,
        }
        yield f"CREATE {name}{''.join(clause for clause, is_present in clauses.items() if is_present)}"
        if policy.comment is not None:
            yield f"COMMENT ON {name} IS {quote_text(policy.comment)}"
