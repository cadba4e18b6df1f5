"""Drops objects of any kind together with those that depend on them, or raises 2BP01.

`Cascade` follows the edges of :mod:`exdbsql.schema.bound.edges`, and `removed` then edits each affected entry once.
As after any statement, :mod:`exdbsql.schema.changes.apply` updates the copies of types, the texts and the privileges.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from exdbsql.schema.bound.edges import INTERNAL, KINDS, NORMAL, Edge
from exdbsql.schema.bound.refs import owned_ref, whole_of
from exdbsql.schema.changes.alter_rules import with_table
from exdbsql.schema.changes.uses import Uses, described, entry_of
from exdbsql.schema.model.counters import fixed_counters
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import Entry, value_of, with_entries
from exdbsql.schema.model.entries.refs import Ref, routine_ref
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY
from exdbsql.schema.model.objects.object_errors import in_use, required_by
from exdbsql.schema.model.objects.policies import NO_ROW_SECURITY
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.table_rules import with_constraints
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.versioning.overrides import overridable


class Cascade:
    """The objects that are dropped with some targets, along the edges that `follows` accepts.

    Attributes:
        gone: the targets and those objects.
        dependents: those that need CASCADE, each with the object that it uses.
    """

    def __init__(self, uses: Uses, targets: Iterable[Ref], follows: Callable[[Edge], bool] = lambda edge: True) -> None:
        self._uses, self._targets = uses, list(dict.fromkeys(targets))
        self.gone = set(self._targets)
        todo, implied, causes = list(self._targets), set(self._targets), dict[Ref, Ref]()
        for used in todo:
            for edge in uses.of(used, self.gone):
                if not (self.gone.issuperset(edge.substitutes) and follows(edge)):
                    continue
                user = edge.user if edge.kind == INTERNAL else self._owner(edge.user)
                if edge.kind != NORMAL and user == edge.user:
                    implied.add(user)
                if user not in self.gone:
                    self.gone.add(user)
                    todo.append(user)
                    causes[user] = edge.used if edge.used.kind == "type" else used
        self.dependents = {one: used for one, used in causes.items() if not (one in implied or self._loses_whole(one))}

    def _owner(self, ref: Ref) -> Ref:
        """The object that must be dropped to drop another. The query of a materialized view defines its columns."""
        while ref in self._uses.owners:
            ref = self._uses.owners[ref]
        table = self._uses.dictionary.tables.get(ref.name)
        return Ref("relation", ref.name) if ref.kind == "column" and table and table.query else ref

    def _loses_whole(self, ref: Ref) -> bool:
        return ref.kind == "column" and whole_of(self._uses.dictionary, ref) in self.gone

    def require_owners(self) -> None:
        """Raise 2BP01 if a target is a part of an object that remains."""
        for target in self._targets:
            if (owner := self._uses.owners.get(target)) and not (owner in self.gone or self._loses_whole(owner)):
                part, whole = (described(self._uses.dictionary, one) for one in (target, owner))
                raise required_by(part, whole, f"You can drop {whole} instead.")

    def require_no_dependents(self) -> None:
        """Raise 2BP01 if the drop needs CASCADE."""
        if self.dependents:
            known, (target, *others) = self._uses.dictionary, self._targets
            lines = (f"{described(known, a)} depends on {described(known, b)}" for a, b in self.dependents.items())
            raise in_use(None if others else described(known, target), lines)


def without_objects(dictionary: Dictionary, targets: Iterable[Ref], *, cascade: bool) -> Dictionary:
    """The dictionary after DROP. It is the same one if there are no targets."""
    found = Cascade(Uses(dictionary), targets)
    found.require_owners()
    if not cascade:
        found.require_no_dependents()
    return removed(dictionary, found.gone)


@overridable
def without_owned(dictionary: Dictionary, owned: Sequence[ObjectKey], *, cascade: bool) -> Dictionary:
    """Like `without_objects`, given the keys of their owners and privileges. Databases and languages remain."""
    gone = (owned_ref(key) for key in owned if key.kind not in ("database", "language"))
    return without_objects(dictionary, gone, cascade=cascade)


def without_member(dictionary: Dictionary, target: Ref, *, cascade: bool) -> Dictionary:
    """The dictionary after an action of ALTER TABLE that drops a column or a constraint.

    Texts need not bind between two actions. `without_lost` therefore follows their edges after the last one.
    """
    found = Cascade(Uses(dictionary, binds=False), [target], lambda edge: edge.text is None)
    if found.dependents and not cascade:
        Cascade(Uses(dictionary), [target]).require_no_dependents()  # The error also lists the texts.
    return removed(dictionary, found.gone)


def removed(dictionary: Dictionary, gone: Collection[Ref]) -> Dictionary:
    """The next version of the dictionary, without exactly these objects."""
    made, values = dictionary, dict[Entry, Any]()
    for part, key in sorted({entry_of(dictionary, one) for one in gone}):
        if part == "schemas":
            values |= {("defaults", one): None for one in dictionary.access.defaults if one.schema == key}
        if (old := value_of(dictionary, part, key)) is None:
            continue
        if Ref(KINDS.get(part, ""), key) in gone:
            values |= {(part, key): None, ("objects", ObjectKey(KINDS[part], key)): None}
        elif part == "tables":
            made = _with_smaller_table(made, old, gone)
        else:
            values[part, key] = _remainder(part, key, old, gone) or None
        if part == "extensions":
            values |= {("objects", one): None for one in dictionary.structure.keys(("extension", key), "objects")}
        if part == "routines":
            values |= {("objects", one.key): None for one in old if routine_ref(one) in gone}
    values = {entry: value for entry, value in values.items() if value is not value_of(made, *entry)}
    return replace(made.changed(**with_entries(made, values)), version=dictionary.version + 1) if gone else dictionary


def _remainder(part: str, key: str, old: Any, gone: Collection[Ref]) -> Any:
    def kept(kind: str, members: Iterable[Any]) -> tuple[Any, ...]:
        return tuple(one for one in members if Ref(kind, key, one.name) not in gone)

    match part:
        case "views":
            return replace(old, defaults=tuple(one for one in old.defaults if Ref("default", key, one[0]) not in gone))
        case "types" if isinstance(old, Domain):
            return replace(old, checks=kept("constraint", old.checks))
        case "types":
            return replace(old, members=kept("column", old.members))
        case "routines":
            return tuple(one for one in old if routine_ref(one) not in gone)
        case "triggers":
            return kept("trigger", old)
        case "policies":
            security = replace(old, policies=kept("policy", old.policies))
            return None if security == NO_ROW_SECURITY else security
    return tuple(one for one in old if Ref(part, key, one.publication) not in gone)


def _with_smaller_table(dictionary: Dictionary, old: Table, gone: Collection[Ref]) -> Dictionary:
    name, access = old.name, dictionary.access
    lost = [one for one in old.column_names if Ref("column", name, one) in gone]
    for column in lost:
        if column in old.counters:
            raise fixed_counters(f'drop counter column "{column}"')
        access = access.with_column_moved(ObjectKey("table", name), column, None)
    kept = (one for one in old.columns if one.name not in lost)
    table = replace(
        with_constraints(old, lambda one: None if Ref("constraint", name, one.name) in gone else one),
        columns=tuple(replace(one, default=None) if Ref("default", name, one.name) in gone else one for one in kept),
        on_conflict=NO_POLICY if old.on_conflict.column in lost else old.on_conflict,
    )
    if lost or table.unique_keys != old.unique_keys:  # The table may be invalid without them.
        return with_table(dictionary, table, access=access)
    return dictionary.changed(tables=dictionary.tables.set(name, table))
