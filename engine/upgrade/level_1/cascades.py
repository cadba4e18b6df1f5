"""What DROP knew and did at level 1. A replay must reach the version of its writer."""

from collections.abc import Callable, Collection, Iterator

from exdbsql.engine.upgrade.replacements import LEVEL_1
from exdbsql.schema.bound.changes import changes_of
from exdbsql.schema.bound.edges import Edge
from exdbsql.schema.bound.refs import whole_of
from exdbsql.schema.changes.alter_changes import alter_table
from exdbsql.schema.changes.alter_rules import with_table
from exdbsql.schema.changes.apply import direct_effect
from exdbsql.schema.changes.dependents import without_lost
from exdbsql.schema.changes.drops import Cascade, removed, without_owned
from exdbsql.schema.changes.ownership import members_of
from exdbsql.schema.changes.uses import Uses
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import user_type
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.table import Column
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.model.text.references import referenced_relations, referenced_types
from exdbsql.schema.structures.copies import replace


@LEVEL_1.replaces(Uses.of)
def _edges_to(current: Callable[..., Iterator[Edge]], uses: Uses, ref: Ref, gone: object = ()) -> Iterator[Edge]:
    yield from (one for one in current(uses, ref, gone) if _was_known(uses.dictionary, one))
    yield from _edges_to_key(uses.dictionary, ref)


def _was_known(dictionary: Dictionary, edge: Edge) -> bool:
    """A text depended only on its types, on the relations that a query reads, and on the sequences of a default."""
    text, used = edge.text, whole_of(dictionary, edge.used)
    if text is None:
        return True
    if edge.used.kind == "column" and edge.used.name in dictionary.relation_names():
        return False
    if used.kind != "relation":
        return used.kind != "schema"
    if used.name in dictionary.sequences:
        return text.place == "default"
    return text.place == "query" and used.name in read_relations(text.text)


@LEVEL_1.replaces(direct_effect)
def _direct_effect(
    current: Callable[..., Dictionary], dictionary: Dictionary, statement: ddl.DdlStatement
) -> Dictionary:
    match statement:
        case ddl.DropType(names, cascade=True):
            for name in filter(dictionary.types.__contains__, names):
                dictionary = _without_uses_of_type(dictionary, name)
        case ddl.DropSequence(names, cascade=True):
            dictionary = _without_defaults_from(dictionary, {name for name in names if name in dictionary.sequences})
        case ddl.DropIndex(names):  # Each dropped foreign key took a version.
            made = current(dictionary, statement)
            tables = {dictionary.indexes[name].table for name in names if name in dictionary.indexes}
            lost = sum(len(dictionary.referencing(one)) - len(made.referencing(one)) for one in tables)
            return replace(made, version=made.version + lost) if lost else made
        case ddl.AlterTable() if type(statement) is ddl.AlterTable:
            return _alter_table(dictionary, statement)
    return current(dictionary, statement)


def _alter_table(before: Dictionary, statement: ddl.AlterTable) -> Dictionary:
    """No text kept a column, or the sequence that went with it."""
    if (made := alter_table(before, statement)) is before:
        return made
    changes = changes_of(before, made, statement)
    owners = {ref: one.owned_by for ref in changes.dropped if (one := before.sequences.get(ref.name)) and one.owned_by}
    lost = {ref for ref, (table, column) in owners.items() if made.tables[table].has_column(column)}
    return without_lost(before, made, Changes(dropped=lost, cascades=changes.cascades))


def _drop_column(dictionary: Dictionary, table: str, name: str) -> Dictionary:
    """Each dropped column took a version, and so did each foreign key that lost its unique key."""
    target, uses = Ref("column", table, name), Uses(dictionary, binds=False)
    gone = Cascade(uses, [target], lambda edge: edge.text is None).gone
    edges = (edge for one in gone if one.kind == "relation" for edge in uses.of(one))
    keys = {edge.user for edge in edges if edge.text is None and edge.user in gone}
    version = dictionary.version + len(keys) + sum(one.kind == "column" for one in gone)
    return replace(removed(dictionary, gone), version=version)


def _without_uses_of_type(dictionary: Dictionary, name: str) -> Dictionary:
    dictionary, users = dictionary.changed(), dictionary.dependents(("type", name))
    for table in [dictionary.tables[key] for part, key in sorted(users) if part == "tables"]:
        for column in table.columns:
            if dictionary.table(table.name).has_column(column.name) and _is_of_type(column, name):
                dictionary = _drop_column(dictionary, table.name, column.name)
        dictionary = _without_expressions_of(dictionary, table.name, name)
    return dictionary


def _is_of_type(column: Column, name: str) -> bool:
    enum = user_type(column)
    if enum is not None and enum.name == name:
        return True
    return column.generated is not None and name in referenced_types(column.generated)


def _without_expressions_of(dictionary: Dictionary, table_name: str, name: str) -> Dictionary:
    table = dictionary.table(table_name)
    columns = tuple(
        replace(c, default=None) if c.default is not None and name in referenced_types(c.default) else c
        for c in table.columns
    )
    checks = tuple(check for check in table.checks if name not in referenced_types(check.expression))
    made = replace(table, columns=columns, checks=checks)
    return dictionary if made == table else with_table(dictionary, made)


@LEVEL_1.replaces(without_owned)
def _without_owned(
    current: Callable[..., Dictionary], dictionary: Dictionary, owned: Collection[ObjectKey], *, cascade: bool
) -> Dictionary:
    made = _kind_by_kind(dictionary, owned, cascade=cascade, of_types=False)
    schemas = [key for key in owned if key.kind == "schema"]
    members = members_of(made, (key.name for key in schemas)) if cascade else []
    made = _without_defaults_from(made, {key.name for key in members if key.kind == "sequence"})
    return current(_kind_by_kind(made, members, cascade=True, of_types=True), schemas, cascade=cascade)


def _kind_by_kind(dictionary: Dictionary, keys: Collection[ObjectKey], *, cascade: bool, of_types: bool) -> Dictionary:
    """Drop some objects with one statement for each kind. `of_types` is the CASCADE of DROP TYPE."""
    materialized = tuple(key.name for key in keys if key.kind == "table" and dictionary.tables[key.name].query)
    made = dictionary.with_ddl(ddl.DropMaterializedView(materialized, True, cascade))
    for kind, drop in (("view", ddl.DropView), ("table", ddl.DropTable), ("sequence", ddl.DropSequence)):
        made = made.with_ddl(drop(tuple(key.name for key in keys if key.kind == kind), True, cascade))
    return made.with_ddl(ddl.DropType(tuple(key.name for key in keys if key.kind == "type"), True, of_types))


def _without_defaults_from(dictionary: Dictionary, sequences: set[str]) -> Dictionary:
    """The dictionary without the defaults that take values from the sequences."""
    tables = dictionary.tables
    for name in sorted({table for one in sequences for table in dictionary.references.keys(("name", one), "tables")}):
        columns = tuple(
            replace(one, default=None) if one.default and sequences & referenced_relations(one.default) else one
            for one in tables[name].columns
        )
        tables = tables if columns == tables[name].columns else tables.set(name, replace(tables[name], columns=columns))
    return dictionary if tables is dictionary.tables else dictionary.changed(tables=tables)


def _edges_to_key(dictionary: Dictionary, ref: Ref) -> Iterator[Edge]:
    """Up to release 0.3.0, a foreign key depended on every constraint on the referenced columns."""
    if ref.kind == "relation" and (parent := dictionary.table_of_key(ref.name)):
        columns = next(set(one.columns) for one in parent.unique_keys if one.name == ref.name)
        for child, key in dictionary.referencing(parent.name):
            if set(key.parent_columns) == columns:
                yield Edge(Ref("constraint", child.name, key.name), ref)
