"""Keeps tables, indexes, domains and stored texts consistent with the user-defined collations that they name."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.composite_changes import refreshed
from exdbsql.schema.changes.dependents import with_changes_followed
from exdbsql.schema.changes.uses import entries_with
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_object
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of, with_entries
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.objects.schema_objects import Collation
from exdbsql.schema.model.objects.table import (
    ORDERED_METHODS,
    PADDING_RULE,
    Column,
    IndexColumn,
    IndexDef,
    Table,
    TableKind,
)
from exdbsql.schema.model.text.collate_clauses import collate_clauses, declared_collations, with_declared
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.collations import (
    ICU_SUFFIX,
    is_collation,
    is_icu,
    is_libc_locale,
    is_nondeterministic,
    missing_collation,
)


def copied(dictionary: Dictionary, source: str, name: str) -> Collation:
    """The result of CREATE COLLATION ... FROM."""
    if source in dictionary.collations:
        return dictionary.collations[source]._replace(name=name, comment=None)
    if is_icu(source):
        return Collation(name, "icu", source.removesuffix(ICU_SUFFIX))
    if source == "default":
        raise invalid_object('collation "default" cannot be copied')
    if not is_libc_locale(locale := "C" if source == "ucs_basic" else source):
        raise missing_collation(source)
    return Collation(name, "libc", locale, locale)


def with_renamed_uses(before: Dictionary, made: Dictionary, name: str, new_name: str) -> Dictionary:
    """`made`, in which the users of a collation have its new stored name."""
    entries = {
        (part, key): with_declared(part, value, lambda one: new_name if one == name else one)
        for part, key, value in entries_with(made, ("collations", name))
    }
    made = made.changed(**with_entries(made, entries))
    made = refreshed(before, made, [key for part, key in entries if part == "types"])
    return with_changes_followed(before, made, Changes({Ref("collation", name): new_name}))


def with_key_rules(before: Dictionary, made: Dictionary) -> Dictionary:
    """`made`, in which each changed column and index knows its `key_rule`. All collations must exist."""
    tables = set()
    for part, key, _, new in changed_entries(parts_of(before), parts_of(made)):
        for name in () if new is None else declared_collations(part, new):
            if name not in made.collations:
                raise missing_collation(name)
        if new is not None and part in ("tables", "indexes"):
            table = made.tables[key if part == "tables" else new.table]
            has_rules = made.collations or any(one.key_rule or one.keeps_padding for one in table.columns)
            if has_rules or getattr(new, "partition_key", None):
                tables.add(table.name)
    for name in sorted(tables):
        table = _keyed_table(made, made.tables[name])
        if table != made.tables[name]:
            made = replace(made, tables=made.tables.set(name, table))
        for index in made.indexes_of(name):
            if (keyed := _keyed_index(made, table, index)) != index:
                made = replace(made, indexes=made.indexes.set(index.name, keyed))
    for name in sorted(tables):
        _check_table(made, made.tables[name])
    return made


def _key_rule(dictionary: Dictionary, collation: str | None, column: Column | None) -> str | None:
    found = dictionary.collations.get(collation or "")
    if found is not None and not found.is_deterministic:
        return found.rule
    return PADDING_RULE if column and column.keeps_padding else None


def _keyed_table(dictionary: Dictionary, table: Table) -> Table:
    """Rows are stored under their exact primary key. One with a `key_rule` therefore moves to `Table.uniques`."""
    columns = tuple(replace(one, key_rule=_key_rule(dictionary, one.collation, one)) for one in table.columns)
    table, key = replace(table, columns=columns), table.declared_primary_key
    if key is None or key.deferrable or table.has_key_rule(key.columns) == (table.primary_key is None):
        return table
    if table.primary_key is None:
        uniques = tuple(one for one in table.uniques if one != key)
        return replace(table, primary_key=replace(key, is_primary=False), uniques=uniques)
    if table.kind is TableKind.DISTRIBUTED:
        raise _refused("the primary key of a DISTRIBUTED table")
    columns = tuple(replace(one, not_null=one.not_null or one.name in key.columns) for one in columns)
    return replace(table, columns=columns, primary_key=None, uniques=(replace(key, is_primary=True), *table.uniques))


def _keyed_index(dictionary: Dictionary, table: Table, index: IndexDef) -> IndexDef:
    def keyed(part: IndexColumn) -> IndexColumn:
        names = referenced_columns(part.expression) if part.expression else [part.name]
        inherits = any(is_nondeterministic(one.key_rule) for one in table.columns if one.name in names)
        if part.inert_collation and inherits:
            part = replace(part, collation=part.inert_collation, inert_collation=None)
        column = None if part.expression else table.column(part.name)
        if column and part.collation and not (column.type.element or column.type).is_text:
            message = f"collations are not supported by type {column.type}"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)
        rule = _key_rule(dictionary, part.collation or (column.collation if column else None), column)
        if rule == PADDING_RULE and not index.exclusion:
            return replace(part, key_rule=rule if index.method in ORDERED_METHODS else None)
        if (rule or (inherits and not part.collation)) and (index.exclusion or index.method not in ORDERED_METHODS):
            raise _refused("an exclusion constraint" if index.exclusion else f"a {index.method} index")
        if rule and (part.operator_class or "").endswith("pattern_ops"):
            raise _refused(f'operator class "{part.operator_class}"')
        return replace(part, key_rule=rule)

    return replace(index, columns=tuple(map(keyed, index.columns)))


def _check_table(dictionary: Dictionary, table: Table) -> None:
    for child, key in (*((table, one) for one in table.foreign_keys), *dictionary.referencing(table.name)):
        if child.has_key_rule(key.columns) or dictionary.tables[key.parent].has_key_rule(key.parent_columns):
            raise _refused("a foreign key")
    for part in table.partition_key.parts if table.partition_key else ():
        names = referenced_columns(part.expression) if part.expression else [part.name]
        used = [part.collation, *(one.collation for one in table.columns if one.name in names)]
        if not all(map(is_collation, filter(None, used))) or any(collate_clauses(part.expression or "")):
            raise NotSupportedError("a user-defined collation in a partition key is not supported")
    if any(one.deferrable and table.has_key_rule(one.columns) for one in table.uniques):
        raise _refused("a deferrable key")


def _refused(what: str) -> NotSupportedError:
    return NotSupportedError(f"nondeterministic collations are not supported for {what}")
