"""Drops routines together with what depends on them, or raises 2BP01."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from exdbsql.schema.changes.policy_entries import with_policy
from exdbsql.schema.changes.publication_entries import with_member
from exdbsql.schema.changes.routine_entries import current, with_routines, with_triggers
from exdbsql.schema.changes.uses import Use, all_uses, dependency_lines, uses_of, views_reading
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.access import ROUTINE_KINDS, ObjectKey
from exdbsql.schema.model.ddl_actions import AlterAction, DropColumn, DropConstraint, SetDefault
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.object_errors import in_use
from exdbsql.schema.model.policies import Policy
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.triggers import Trigger
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain


def without_routines(dictionary: Dictionary, routines: Iterable[Routine], *, cascade: bool) -> Dictionary:
    """The dictionary without those of the routines that it has."""
    gone = list(dict.fromkeys(filter(None, (current(dictionary, one) for one in routines))))
    if not gone:
        return dictionary
    if not cascade:
        uses = {one.description: [use for use in uses_of(dictionary, one) if use.owner not in gone] for one in gone}
        require_unused(dictionary, uses)
    others = all_uses(dictionary, gone) if cascade else []
    gone += [use.owner for use in others if isinstance(use.owner, Routine)]
    # The routines go last, because the remaining views must bind while a table loses a column.
    dictionary = without_uses(dictionary, [use for use in others if not isinstance(use.owner, Routine)])
    return with_routines(dictionary, dict.fromkeys(filter(None, (current(dictionary, one) for one in gone))))


def without_owned_routines(dictionary: Dictionary, owned: Collection[ObjectKey], *, cascade: bool) -> Dictionary:
    """The first step of DROP OWNED. The objects that it drops later do not keep a routine."""
    names = dict.fromkeys(key.stored_name for key in owned if key.kind in ROUTINE_KINDS)
    gone = [one for name in names for one in dictionary.routines[name] if one.key in owned]
    going = {key.name for key in owned}
    if not cascade:
        uses = {one.description: [u for u in uses_of(dictionary, one) if _holder(u) not in going] for one in gone}
        require_unused(dictionary, uses)
    return without_routines(dictionary, gone, cascade=True)


def _holder(use: Use) -> str:
    """The name in the key of the object whose owner owns a use."""
    owner = use.owner
    if isinstance(owner, Routine):
        return owner.key.name
    return str(
        owner.relation if isinstance(owner, Trigger | Policy) else owner.table if use.place == "index" else owner.name
    )


def require_unused(dictionary: Dictionary, uses: Mapping[str, Sequence[Use]]) -> None:
    """Raise 2BP01 if there is a use. The keys describe the dropped objects."""
    lines = dependency_lines(dictionary, uses)
    if lines:
        one, *others = uses
        raise in_use(None if others else one, lines)


def without_uses(dictionary: Dictionary, uses: Iterable[Use]) -> Dictionary:
    """The dictionary after CASCADE. An object may have gone with an earlier one."""
    for use in uses:
        owner = use.owner
        if isinstance(owner, Routine):
            dictionary = without_routines(dictionary, [owner], cascade=True)
        elif isinstance(owner, Policy):
            dictionary = with_policy(dictionary, owner, None)
        elif use.place == "filter":
            dictionary = with_member(dictionary, "published_tables", owner, None)
        elif isinstance(owner, Trigger):
            others = [one for one in dictionary.triggers.get(owner.relation, ()) if one.name != owner.name]
            dictionary = with_triggers(dictionary, owner.relation, others)
        elif (statement := _removal(dictionary, use)) is not None:
            # Each partition has a use of its own, except for that in its parent's key.
            dictionary = dictionary.with_ddl(replace(statement, is_step=use.place != "key"))
    return dictionary


def _removal(dictionary: Dictionary, use: Use) -> ddl.DdlStatement | None:
    name, member = use.owner.name, use.member
    if use.place == "domain check":
        if not isinstance(old := dictionary.types.get(name), Domain):
            return None
        return ddl.AlterDomain(old, replace(old, checks=tuple(c for c in old.checks if c.name != member)))
    if use.place == "index" and (index := dictionary.indexes.get(name)) is not None and index.exclusion is not None:
        return ddl.AlterTable(index.table, (DropConstraint(name, True),))
    if use.place == "query" and name not in dictionary.tables:  # One statement spares a recursion for each reader.
        return ddl.DropView((name, *sorted(views_reading(dictionary, {name}))), True, True)
    drops: dict[str, Callable[..., ddl.DdlStatement]] = {
        "query": ddl.DropMaterializedView,
        "key": ddl.DropTable,
        "index": ddl.DropIndex,
        "domain default": ddl.DropType,
    }
    if use.place in drops:
        return drops[use.place]((name,), True, True)
    if use.place == "default" and name in dictionary.views:
        return ddl.SetViewOptions(name, {}, defaults=((member, None),))
    if name not in dictionary.tables or (use.place == "default" and not dictionary.tables[name].has_column(member)):
        return None
    actions: dict[str, AlterAction] = {
        "default": SetDefault(member, None),
        "generated": DropColumn(member, True, True),
        "check": DropConstraint(member, True),
    }
    return ddl.AlterTable(name, (actions[use.place],))
