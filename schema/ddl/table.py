"""Parses CREATE TABLE. :mod:`exdbsql.schema.ddl.constraints` parses its constraints.

Typed tables and inheritance raise an error that names the feature.
"""

from dataclasses import replace
from itertools import chain
from typing import Final

from exdbsql.schema.ddl.constraints import (
    TableDraft,
    read_column_constraint,
    read_table_constraint,
    skip_expression,
)
from exdbsql.schema.ddl.exclusions import next_is_exclusion, read_exclusion
from exdbsql.schema.ddl.names import read_if_not_exists, read_relation_name
from exdbsql.schema.ddl.partitions import read_bound, read_partition_key, require_same_persistence
from exdbsql.schema.ddl.storage import TableParameters, accept_table_parameters, accept_tablespace
from exdbsql.schema.errors import invalid_table
from exdbsql.schema.lexer.stored_names import is_temporary_name, temporary_name
from exdbsql.schema.lexer.tokens import Token
from exdbsql.schema.model.objects.object_errors import undefined_column
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.objects.table import Check, Column, OnCommit, Table, TableKind
from exdbsql.schema.model.objects.table_settings import DEFAULT_SETTINGS
from exdbsql.schema.model.statements.ddl_actions import (
    AddConstraint,
    AlterAction,
    SetDefault,
    SetNotNull,
    StorageSetting,
)
from exdbsql.schema.model.statements.ddl_statements import CreatePartition, CreateTable, CreateTableLike, LikeClause
from exdbsql.schema.model.table_rules import (
    require_key_column,
    require_new_column,
    require_order,
)
from exdbsql.schema.model.text.expressions import check_expression, default_expression, generated_expression
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, SMALLINT, TEXT, SqlType
from exdbsql.schema.types.type_names import read_declared_type
from exdbsql.schema.types.utility_reader import UtilityReader

_KIND_WORDS: Final = tuple(kind.value.lower() for kind in TableKind)
_SERIAL: Final = {
    "serial": INTEGER,
    "serial4": INTEGER,
    "bigserial": BIGINT,
    "serial8": BIGINT,
    "smallserial": SMALLINT,
    "serial2": SMALLINT,
}
_LIKE_OPTIONS: Final = (
    "comments", "compression", "constraints", "defaults", "generated", "identity", "indexes", "statistics", "storage",
)  # fmt: skip
_REFUSED_TABLE_OPTIONS: Final = {
    "inherits": "INHERITS",
    "on": "ON COMMIT",
    "using": "a table access method other than heap",
    "as": "CREATE TABLE AS",
}


def read_create_table(reader: UtilityReader, create: Token) -> CreateTable | None:
    """What follows CREATE, if it is a table; None, with nothing but a modifier consumed, if it is something else."""
    start = reader.token()
    kind = reader.accept_token(*_KIND_WORDS)
    is_temporary = accept_temporary(reader, kind)
    if reader.next_is("unlogged", "table"):
        reader.accept("unlogged")
    if (modifier := reader.accept_one_of("global")) and reader.next_is("table"):
        raise reader.unsupported(f"CREATE {modifier.upper()} TABLE", at=start)
    if not reader.accept("table"):
        if is_temporary:
            thing = reader.token()
            raise reader.unsupported(f"CREATE TEMPORARY {thing.value.upper() if thing else ''}", at=start)
        if kind is None:
            return None
        raise reader.error(expected="TABLE")
    if_not_exists = read_if_not_exists(reader)
    name = read_relation_name(reader)
    is_temporary |= is_temporary_name(name)
    draft = TableDraft(temporary_name(name) if is_temporary else name)
    head = reader.text[create.start : reader.start]
    partition = _read_partition_of(reader, draft.name)
    elements, clauses = ([], []) if partition else _read_elements(reader, draft)
    tail_start = reader.end
    key = read_partition_key(reader, draft.name)
    if key is not None and draft.no_inherit:
        raise invalid_table(f'cannot add NO INHERIT constraint to partitioned table "{draft.name}"')
    parameters = accept_storage(reader)
    on_commit = None
    if is_temporary:
        on_commit = read_on_commit(reader) or OnCommit.PRESERVE_ROWS
        accept_tablespace(reader)
    elif second := reader.accept_token(*_KIND_WORDS):
        if kind is not None:
            raise reader.invalid("the table kind is specified more than once", second)
        kind, parameters = second, parameters | accept_storage(reader)
    _refuse_options(reader, is_temporary=is_temporary)
    table = Table(0, draft.name, TableKind.REPLICATED, ()) if clauses else _finish(reader, draft, kind)
    table = replace(table, partition_key=key, **parameters)
    if on_commit is not None:
        table = replace(table, kind=TableKind.LOCAL, on_commit=on_commit)
    if partition is not None:
        own = {name: parameters[name] for name in ("strict_conflicts", "on_error") if name in parameters}
        if own:  # they override the parent's
            partition = replace(partition, actions=(*partition.actions, StorageSetting(**own)))
        return replace(partition, table=table, if_not_exists=if_not_exists, declares_kind=kind is not None)
    if clauses:
        for _, span in (*draft.checks, *draft.generated):
            reader.slice(*span)  # Their names are resolved now, although their columns are not known yet.
        tail = reader.text[tail_start : reader.end]
        return CreateTableLike(table, if_not_exists, (), tuple(clauses), tuple(elements), head, tail)
    declared = {*parameters, "kind"} if kind or is_temporary else parameters
    omitted = frozenset(DEFAULT_SETTINGS).difference(declared)
    return CreateTable(
        table, if_not_exists, tuple(draft.sequences), exclusions=tuple(draft.exclusions), omitted=omitted
    )


def accept_temporary(reader: UtilityReader, kind: Token | None) -> bool:
    """Consumes TEMP or TEMPORARY; LOCAL or GLOBAL before it means nothing, as in PostgreSQL."""
    if reader.next_is("global", "temp") or reader.next_is("global", "temporary"):
        reader.take()
    found = reader.accept_one_of("temp", "temporary")
    if found is not None and kind is not None and kind.value != "local":
        raise reader.unsupported(f"a temporary table that is {kind.value}", at=kind)
    return found is not None


def read_on_commit(reader: UtilityReader) -> OnCommit | None:
    """Consumes ON COMMIT ..., if it comes next."""
    if not reader.accept("on", "commit"):
        return None
    return OnCommit(reader.expect_phrase((one.value for one in OnCommit), "PRESERVE ROWS, DELETE ROWS or DROP"))


def accept_storage(reader: UtilityReader) -> TableParameters:
    """Consume the access method, storage parameters and tablespace of a table. Return the parameters."""
    reader.accept("using", "heap")
    parameters = {} if reader.accept("without", "oids") else accept_table_parameters(reader)
    accept_tablespace(reader)
    return parameters


def _refuse_options(reader: UtilityReader, *, is_temporary: bool) -> None:
    if reader.key in _REFUSED_TABLE_OPTIONS:
        raise reader.unsupported(_REFUSED_TABLE_OPTIONS[reader.key])
    if reader.key in ("engine", "strict") and not is_temporary:
        raise reader.error(hint=f"The column list can be followed by {', '.join(k.value for k in TableKind)}.")


def _read_elements(reader: UtilityReader, draft: TableDraft) -> tuple[list[str], list[LikeClause]]:
    """Consume the list in parentheses. Return the texts of its columns and constraints, and its LIKE clauses."""
    if reader.next_is("as"):
        raise reader.unsupported("CREATE TABLE AS")
    if reader.next_is("of"):
        raise reader.unsupported("CREATE TABLE ... " + reader.take().value.upper())
    elements: list[str] = []
    clauses: list[LikeClause] = []
    for first in reader.items(may_be_empty=True):
        if reader.accept("like"):
            clauses.append(LikeClause(read_relation_name(reader), _read_like_options(reader), len(elements)))
        else:
            if next_is_exclusion(reader):
                draft.exclusions.append(read_exclusion(reader, draft))
            elif read_table_constraint(reader, draft):
                reader.accept("not", "valid")  # A new table has no rows, so the constraint is valid.
            else:
                read_column(reader, draft)
            elements.append(reader.text[first.start : reader.end])
    if not clauses:  # With LIKE, the complete statement is read again.
        _apply_not_null(draft)
    return elements, clauses


def _apply_not_null(draft: TableDraft) -> None:
    positions = {column.name: at for at, column in enumerate(draft.columns)}
    for name in draft.not_null:
        if name not in positions:
            raise undefined_column(name, draft.name)
        draft.columns[positions[name]] = replace(draft.columns[positions[name]], not_null=True)


def _read_partition_of(reader: UtilityReader, name: str) -> CreatePartition | None:
    """Consume PARTITION OF up to the end of the bound, if it comes next."""
    if not reader.accept("partition", "of"):
        return None
    parent, draft = read_relation_name(reader), TableDraft(name)
    require_same_persistence(parent, name, "create")
    actions: list[AlterAction] = []
    if reader.next_is("("):
        actions += chain(*reader.in_parentheses(lambda _: _read_partition_element(reader, draft)))
    actions += [*constraints_of(reader, draft), *(SetNotNull(column, not_null=True) for column in draft.not_null)]
    table = Table(0, name, TableKind.REPLICATED, ())
    return CreatePartition(table, parent=parent, bound=read_bound(reader), actions=tuple(actions), declares_kind=False)


def _read_partition_element(reader: UtilityReader, draft: TableDraft) -> list[AlterAction]:
    """Consume a constraint or the options of a column. Return the actions for what the draft does not collect."""
    if next_is_exclusion(reader):
        return [AddConstraint(read_exclusion(reader, draft))]
    if read_table_constraint(reader, draft):
        return []
    name = reader.name("a column name")
    require_new_column(name, [column.name for column in draft.columns])
    reader.accept("with", "options")
    draft.columns.append(Column(name, TEXT))  # The parent has the type.
    actions: list[AlterAction] = [StorageSetting(column=name)]
    seen: set[str] = set()
    while True:
        if "default" not in seen and reader.accept("default"):
            seen.add("default")
            actions.append(SetDefault(name, reader.parsed(skip_expression(reader), default_expression, None)))
        elif not read_column_constraint(reader, draft, seen):
            break
    if draft.generated or draft.sequences or draft.columns[-1].default:
        raise reader.unsupported("a generated column, an identity or a named default in PARTITION OF")
    return [*actions, SetNotNull(name, not_null=True)] if draft.columns[-1].not_null else actions


def constraints_of(reader: UtilityReader, draft: TableDraft) -> tuple[AddConstraint, ...]:
    """What the draft holds, the columns of its expressions not yet checked."""
    found = [AddConstraint(draft.primary_key, primary=True)] if draft.primary_key else []
    found += [AddConstraint(key, primary=key.is_primary) for key in draft.uniques]
    for name, span in draft.checks:
        check = Check(name, reader.parsed(span, check_expression, draft.name, None))
        found.append(AddConstraint(check, no_inherit=draft.no_inherit))
    return (*found, *map(AddConstraint, draft.foreign_keys))


def _read_like_options(reader: UtilityReader) -> frozenset[str]:
    included: set[str] = set()
    while verb := reader.accept_one_of("including", "excluding"):
        option = reader.expect_one_of("all", *_LIKE_OPTIONS, expected=f"{', '.join(_LIKE_OPTIONS).upper()} or ALL")
        named = set(_LIKE_OPTIONS) if option == "all" else {option}
        included = included | named if verb == "including" else included - named
    return frozenset(included)


def read_column(reader: UtilityReader, draft: TableDraft) -> None:
    """A column with its constraints, consumed into the draft."""
    token = reader.token()
    name = reader.name("a column name")
    with reader.locating(token):
        require_new_column(name, [column.name for column in draft.columns])
    base, domain = base_and_domain(_read_column_type(reader, draft, name))
    draft.columns.append(Column(name, base, domain=domain, collation=domain.collation if domain else None))
    seen: set[str] = set()
    if draft.sequences and draft.sequences[-1][0] == name:  # serial
        draft.columns[-1] = replace(draft.columns[-1], not_null=True)
        seen.add("not null")
    while read_column_constraint(reader, draft, seen):
        pass


def _read_column_type(reader: UtilityReader, draft: TableDraft, name: str) -> SqlType:
    if (serial := _SERIAL.get(reader.key)) is None:
        return read_declared_type(reader)
    reader.take()
    draft.sequences.append((name, SequenceOptions(type=serial, serial=True)))
    return serial


def _finish(reader: UtilityReader, draft: TableDraft, kind: Token | None) -> Table:
    """The table, once keys and expressions can be checked against all columns."""
    names = [column.name for column in draft.columns]
    for parts in draft.key_columns:
        for position, (column, offset) in enumerate(parts):
            with reader.locating(offset):
                require_key_column(column, names, [before for before, _ in parts[:position]])
                require_order(column, draft.columns[names.index(column)].type)
    for column, offset in draft.included:
        with reader.locating(offset):
            require_key_column(column, names, ())
    checks = []
    for name, span in draft.checks:
        checks.append(Check(name, reader.parsed(span, check_expression, draft.name, names)))
    generated = [name for name, _ in draft.generated]
    for name, span in draft.generated:
        text = reader.parsed(span, generated_expression, draft.name, names, generated)
        position = names.index(name)
        draft.columns[position] = replace(draft.columns[position], generated=text)
    primary = draft.primary_key.columns if draft.primary_key else ()
    return Table(
        id=0,
        name=draft.name,
        kind=TableKind[kind.value.upper()] if kind else TableKind.REPLICATED,
        columns=tuple(replace(c, not_null=True) if c.name in primary else c for c in draft.columns),
        primary_key=draft.primary_key,
        uniques=tuple(draft.uniques),
        checks=tuple(checks),
        foreign_keys=tuple(draft.foreign_keys),
    )
