"""Finds the objects that a DDL statement names, and those in the entries that it has changed."""

from collections.abc import Iterable, Iterator

from exdbsql.schema.bound.edges import Edge, edges_of
from exdbsql.schema.bound.refs import owned_ref
from exdbsql.schema.changes.uses import EDGE_PARTS
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.entries.refs import Ref, routine_ref
from exdbsql.schema.model.names.routine_lookup import matching
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import DropOwned, SetOwner
from exdbsql.schema.model.statements.ddl_actions import DropColumn, DropConstraint, RenameColumn, RenameConstraint

_RELATIONS = ("table", "view", "sequence", "index", "materialized view")


def changed_objects(own: Dictionary, other: Dictionary) -> dict[Ref, list[Edge]]:
    """The objects in the entries of `own` that differ in `other`, with their edges. Most columns are not listed."""
    found: dict[Ref, list[Edge]] = {}
    for part, key, value, _ in changed_entries(parts_of(own), parts_of(other)):
        if value is not None and part == "schemas":
            found[Ref("schema", key)] = []
        for edge in edges_of(own, part, key, value) if value is not None and part in EDGE_PARTS else ():
            found.setdefault(edge.user, []).append(edge)
    return found


def _refs(kind: str, *names: str) -> list[Ref]:
    return [Ref("relation" if kind in _RELATIONS else "type" if kind == "domain" else kind, name) for name in names]


def _routines(dictionary: Dictionary, *names: RoutineName) -> list[Ref]:
    return [routine_ref(one) for name in names for one in matching(dictionary, name)]


def subjects_of(statement: ddl.DdlStatement, before: Dictionary, after: Dictionary) -> Iterable[Ref]:
    """The objects that a statement creates, alters or drops by name. A renamed one has its former name."""
    match statement:
        case ddl.CreateTable(one) | ddl.CreateView(one):
            return _refs("table", one.name)
        case ddl.CreateIndex(index):
            return (
                Ref("relation", one.name) for one in after.indexes_of(index.table) if one.name not in before.indexes
            )
        case ddl.CreateType(kind) | ddl.AlterDomain(kind):
            return _refs("type", kind.name)
        case ddl.CreateObject(word, definition):
            return _refs(word, definition.name)
        case ddl.CreateRoutine(routine):
            found = after.routines[routine.name]
            changed = [one for one in found if one not in before.routines.get(routine.name, ())]
            return map(routine_ref, changed or [one for one in found if one.signature == routine.signature])
        case ddl.AlterRoutine(target) | ddl.CommentOnRoutine(target):
            return _routines(before, target)
        case ddl.DropRoutine(targets):
            return _routines(before, *targets)
        case ddl.CreateTrigger(trigger):
            return [Ref("trigger", trigger.relation, trigger.name)]
        case ddl.AlterTrigger(name, table) | ddl.DropTrigger(name, table) | ddl.CommentOnTrigger(name, table):
            return [Ref("trigger", table, name)]
        case ddl.CreatePolicy() | ddl.AlterPolicy() | ddl.DropPolicy() | ddl.CommentOnPolicy():
            return [Ref("policy", statement.relation, statement.name)]
        case ddl.AlterTable(name, (RenameColumn(column),)) | ddl.AlterView(name, column=(str(column), _)):
            return [Ref("column", name, column)]
        case ddl.AlterTable(name, (RenameConstraint(constraint),)):
            return [Ref("constraint", name, constraint)]
        case ddl.AlterType(name, ddl.ChangeAttributes((ddl.AttributeChange("rename", column),))):
            return [Ref("column", name, column)]
        case ddl.AlterType(name, action):
            return _refs("table" if isinstance(action, ddl.ChangeAttributes) else "type", name)
        case ddl.CommentOn(key):
            return [one._replace(member=key.part) for one in _refs(key.kind.lower(), key.name)]
        case ddl.NoEffect(_, relation):
            return _refs("table", *filter(None, [relation]))
        case ddl.AccessChange(_, SetOwner(word, name, routine=target)):
            return _routines(before, target) if target else _refs(word, name)
        case ddl.AccessChange(_, DropOwned(roles)):
            keys = (key for role in roles for key in before.structure.keys(("role", role), "objects"))
            return (owned_ref(key) for key in keys if before.access.acl(key).owner in roles)
        case ddl.AccessChange():
            return ()
    word = ddl.command_tag(statement).lower().partition(" ")[2]
    word = getattr(statement, "kind", word or "extension")  # Only the comment on an extension is left.
    return _refs(word, *(getattr(statement, "names", None) or [getattr(statement, "name", "")]))


def dropped_members(statement: ddl.DdlStatement) -> Iterator[Ref]:
    """The columns and constraints that the actions of an ALTER drop by name."""
    match statement:
        case ddl.AlterTable(name, actions):
            yield from (Ref("column", name, one.name) for one in actions if isinstance(one, DropColumn))
            yield from (Ref("constraint", name, one.name) for one in actions if isinstance(one, DropConstraint))
        case ddl.AlterType(name, ddl.ChangeAttributes(changes)):
            yield from (Ref("column", name, one.name) for one in changes if one.verb == "drop")
