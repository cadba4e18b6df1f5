"""Checks the privileges that DDL needs, and keeps owners and privileges in step with the definitions.

The checks are part of applying a statement. A delta requires that its roles keep their rights, so a concurrent REVOKE or
change of owner takes effect in log order.
"""

from collections.abc import Iterable, Iterator

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS, bare_name, schema_of, split_name, stored_schema
from exdbsql.schema.model.changed_objects import changed_sequences, changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import missing_schema
from exdbsql.schema.model.objects.access import (
    DATABASE,
    INITIAL_ACCESS,
    VIEW_OPTIONS,
    Access,
    Acl,
    DefaultsKey,
    ObjectKey,
    denied,
    schema_key,
)
from exdbsql.schema.model.objects.table import IndexDef, UniqueKey
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.structures.copies import replace


def relation_key(dictionary: Dictionary, name: str) -> ObjectKey | None:
    """The object that determines a relation's owner. For an index that is its table."""
    kind = dictionary.kind_of_relation(name).lower()
    if kind == "index":
        return ObjectKey("table", dictionary.indexes[name].table)
    if kind != "constraint":
        return ObjectKey(kind, name)
    table = dictionary.table_of_key(name)
    return None if table is None else ObjectKey("table", table.name)


def members_of(dictionary: Dictionary, schemas: Iterable[str]) -> list[ObjectKey]:
    """The tables, sequences, views and types in the schemas, sorted."""
    entries = dictionary.dependents(*(("schema", name) for name in schemas))
    return sorted(
        ObjectKey(part[:-1], key) for part, key in entries if part in ("tables", "sequences", "views", "types")
    )


def authorize_ddl(dictionary: Dictionary, statement: ddl.DdlStatement, *, may_add_relations: bool = False) -> None:
    """Raise 42501 unless the statement's role may execute it. Objects that do not exist are left to the statement."""
    if isinstance(
        statement,
        ddl.RoutineStatement
        | ddl.TriggerStatement
        | ddl.ExtensionStatement
        | ddl.ObjectStatement
        | ddl.AlterPublication,
    ):
        return  # They check their own privileges.
    access, user = dictionary.access, statement.role
    created = _created(statement)
    for name in created:
        require_schema(dictionary, schema_of(name))
    if isinstance(statement, ddl.CommentOn) and statement.key.kind == "SCHEMA":
        require_schema(dictionary, statement.key.name)
    if access.role(user).superuser:
        return
    is_drop = isinstance(statement, ddl.Drop | ddl.DropType)
    altered = [key for key in _altered(dictionary, statement) if key is not None]
    named = [key.name for key in altered if key.kind not in ("schema", "database")]
    read = sorted(read_relations(statement.view.query)) if isinstance(statement, ddl.CreateView) else []
    parents = [key.parent for key in ddl.added_foreign_keys(statement)]
    for name in (*created, *named, *read, *parents):
        access.require(user, schema_key(name), "USAGE")
    for key in altered:
        if not (is_drop and access.owns(user, schema_key(key.name))):
            access.require_owner(user, key)
    adds_name = renames_relation(statement) or isinstance(
        statement, ddl.CreateTable | ddl.CreateView | ddl.CreateSequence | ddl.CreateIndex | ddl.CreateType
    )
    for name in (created or named) if adds_name else ():
        access.require(user, schema_key(name), "CREATE")
    if isinstance(statement, ddl.AlterTable) and not may_add_relations and adds_relation(dictionary, statement):
        access.require(user, schema_key(statement.name), "CREATE")
    if isinstance(statement, ddl.AlterTable) and _switches_keys(dictionary, statement):
        raise denied('permission denied: "RI_ConstraintTrigger" is a system trigger')
    for foreign in ddl.added_foreign_keys(statement):
        if (parent := dictionary.tables.get(foreign.parent)) is not None:
            columns = foreign.parent_columns or (primary.columns if (primary := parent.declared_primary_key) else None)
            access.require(user, ObjectKey("table", parent.name), "REFERENCES", columns=columns)


def adds_relation(dictionary: Dictionary, statement: ddl.AlterTable) -> bool:
    """Whether ALTER TABLE creates a sequence or an index in the schema of a permanent table."""
    table = dictionary.tables.get(statement.name)
    if table is None or table.is_temporary:
        return False
    kept = set(table.column_names) - {
        action.name for action in statement.actions if isinstance(action, actions.DropColumn)
    }

    def adds(action: actions.AlterAction) -> bool:
        if isinstance(action, actions.AddColumn) and action.column.name not in kept:
            return action.sequence is not None or any(map(adds, action.constraints))
        if isinstance(action, actions.AddConstraint):
            return isinstance(action.constraint, UniqueKey | IndexDef)
        return isinstance(action, actions.AddIdentity)

    return any(map(adds, statement.actions))


def _switches_keys(dictionary: Dictionary, statement: ddl.AlterTable) -> bool:
    table = dictionary.tables.get(statement.name)
    names_all = any(isinstance(action, actions.SetFiring) and action.includes_keys for action in statement.actions)
    return names_all and table is not None and bool(table.foreign_keys or dictionary.referencing(table.name))


def require_schema(dictionary: Dictionary, name: str) -> ObjectKey:
    """The key of a schema that exists and is no system schema."""
    if bare_name(name) in SYSTEM_SCHEMAS:
        raise denied(f"permission denied for schema {name}")
    if name not in dictionary.schemas:
        raise missing_schema(name)
    return ObjectKey("schema", name)


def _created(statement: ddl.DdlStatement) -> list[str]:
    """The permanent object that a statement creates in a schema of its choice, if any."""
    match statement:
        case ddl.CreateTable(relation) | ddl.CreateView(relation):
            return [] if relation.is_temporary else [relation.name]
        case ddl.CreateSequence(name):
            return [] if statement.is_temporary else [name]
        case ddl.CreateType(made):
            return [made.name]
    return []


def _altered(dictionary: Dictionary, statement: ddl.DdlStatement) -> list[ObjectKey | None]:
    """The objects that the role must own. A kind of statement that is not listed needs the owner of the database."""
    names: tuple[str, ...]
    is_type = isinstance(statement, (ddl.AlterType, ddl.DropType))
    match statement:
        case ddl.CreatePartition():
            names = (statement.parent,)
        case ddl.AttachIndex(name, partition) | ddl.AlterTable(name, (actions.AttachPartition(partition),)):
            names = name, partition
        case ddl.CreateTable() | ddl.CreateSequence() | ddl.CreateType() | ddl.NoEffect():
            names = ()
        case ddl.AlterDomain(old):
            return [ObjectKey("type", old.name)]
        case ddl.DropTable() | ddl.DropView() | ddl.DropSequence() | ddl.DropIndex() | ddl.DropType():
            names = statement.names
        case ddl.AlterTable() | ddl.AlterView() | ddl.AlterSequence() | ddl.AlterIndex() | ddl.AlterType():
            names = (statement.name,)
        case ddl.SetViewOptions(name):
            names = (name,)
        case ddl.CreatePolicy() | ddl.AlterPolicy() | ddl.DropPolicy() | ddl.CommentOnPolicy():
            names = (statement.relation,)
        case ddl.CreateIndex(index):
            names = (index.table,)
        case ddl.CreateView(view, or_replace):
            names = (view.name,) if or_replace else ()
        case ddl.CommentOn(key) if key.kind in ("SCHEMA", "DATABASE"):
            return [ObjectKey(key.kind.lower(), key.name)]
        case ddl.CommentOn(key):
            names, is_type = (key.name,), key.kind == "TYPE" or key.name not in dictionary.relation_names()
        case _:
            return [DATABASE]
    if is_type:
        return [ObjectKey("type", name) for name in names if name in dictionary.types]
    return [relation_key(dictionary, name) for name in names]


def renames_relation(statement: ddl.DdlStatement) -> bool:
    """Whether a statement is RENAME TO for a table, a view, an index or a sequence."""
    match statement:
        case ddl.AlterTable():
            return any(isinstance(action, actions.RenameTable) for action in statement.actions)
        case ddl.AlterView() | ddl.AlterIndex() | ddl.AlterSequence():
            return statement.new_name not in (None, statement.name)
    return False


def with_owners(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`made`, with lists for new objects, and none for dropped ones."""
    access, options = made.access, made.access.view_options
    if access is INITIAL_ACCESS and not isinstance(statement, ddl.CreateView):
        return made
    if isinstance(statement, ddl.CreateView):
        options -= {(statement.view.name, option) for option in VIEW_OPTIONS}
        options |= {(statement.view.name, option) for option in statement.options}
    gone: list[ObjectKey] = []
    lists: dict[ObjectKey, Acl] = {}
    for old, key in _changed_objects(before, made):
        gone += [old] if old is not None and old != key else []
        if key is None:
            continue
        column = made.sequences[key.name].owned_by if key.kind == "sequence" else None
        table = None if column is None else ObjectKey("table", column[0])
        table_owner = None if table is None else (lists.get(table) or access.acl(table)).owner
        if old is not None:
            lists[key] = access.acl(old)
        else:
            owner = statement.role if table_owner is None or isinstance(statement, ddl.CreateSequence) else table_owner
            lists[key] = new_acl(access, key, owner)
        if table_owner not in (None, lists[key].owner):
            raise OperationalError(
                "sequence must have same owner as table it is linked to",
                sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            )
    initial = {key for key, acl in lists.items() if acl == INITIAL_ACCESS.acl(key)}
    objects = access.objects.edited([item for item in lists.items() if item[0] not in initial], [*gone, *initial])
    if views := [key.name for key in gone if key.kind == "view"]:
        options -= {(view, option) for view in views for option in VIEW_OPTIONS}
    new = replace(access, objects=objects, view_options=options)
    return made if new == access else replace(made, access=new)


def _changed_objects(before: Dictionary, made: Dictionary) -> Iterator[tuple[ObjectKey | None, ObjectKey | None]]:
    """The old and new key of each changed object that has an owner. Tables come first."""
    for kind, pairs in (("table", changed_tables(before, made)), ("sequence", changed_sequences(before, made))):
        for old, new in pairs:
            yield None if old is None else ObjectKey(kind, old.name), None if new is None else ObjectKey(kind, new.name)
    for kind in ("view", "type"):
        former, current = getattr(before, f"{kind}s"), getattr(made, f"{kind}s")
        for name in former.changed_keys(current):
            key = ObjectKey(kind, name)
            yield key if name in former else None, key if name in current else None


def new_acl(access: Access, key: ObjectKey, owner: str) -> Acl:
    """The owner and the list of a new object, with the default privileges."""
    kind = "table" if key.kind == "view" else "function" if key.kind in ("procedure", "aggregate") else key.kind
    scope = DefaultsKey(owner, kind, stored_schema(split_name(key.name)[0], ""))
    return Acl(owner, access.default_grants(scope) | access.default_grants(scope._replace(schema=schema_of(key.name))))
