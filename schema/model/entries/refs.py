"""References to the objects that definitions use, and what DDL has done to those objects."""

from dataclasses import field, replace
from typing import NamedTuple

from exdbsql.schema.model.objects.routines import Routine, user_type_name, user_type_text
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


class Ref(NamedTuple):
    """An object of one dictionary.

    Attributes:
        kind: relation, type, routine, schema, extension, collation, statistics or publication. The members of these are
            column, label, default, constraint, rule (the query of a view), trigger, policy, published_tables and
            published_schemas. The field of a composite type is a column.
        name: the stored name of the object, or of the one that has it. A row type is its relation, except in an edge.
        member: the name of a member, the signature of a routine, or ``[]`` for an array type.
    """

    kind: str
    name: str
    member: str = ""


def routine_ref(routine: Routine) -> Ref:
    """The reference to one overload."""
    return Ref("routine", routine.name, routine.signature)


@lazy_dataclass()
class Changes:
    """Simultaneous changes. All references and names are those from before them.

    Attributes:
        renamed: the new stored name of each object, or the new name of each column or label.
        dropped: relations, types and columns.
        retyped: columns.
        reshaped: the relations and types whose columns or labels may differ.
        constrained: the tables whose keys or EXCLUDE constraints have changed.
        overloaded: the stored names that have a new routine.
        cascades: whether the users of dropped objects are dropped too, except those of the `restricted` columns.
    """

    renamed: dict[Ref, str] = field(default_factory=dict)
    dropped: set[Ref] = field(default_factory=set)
    retyped: set[Ref] = field(default_factory=set)
    reshaped: set[str] = field(default_factory=set)
    constrained: set[str] = field(default_factory=set)
    overloaded: set[str] = field(default_factory=set)
    cascades: bool = False
    restricted: set[Ref] = field(default_factory=set)

    def drop(self, column: Ref, *, cascade: bool) -> None:
        """Record one action of a statement."""
        self.dropped.add(column)
        self.cascades |= cascade
        self.restricted.update(() if cascade else [column])

    def rename(self, ref: Ref, name: str) -> None:
        """Record the name that an object has afterwards."""
        is_member = ref.kind in ("column", "label")
        if name != (ref.member if is_member else ref.name):
            self.renamed[ref] = name
            self.reshaped.update([ref.name] * is_member)

    def name(self, name: str) -> str:
        """The new name of a type or a relation."""
        return self.renamed.get(Ref("type", name)) or self.renamed.get(Ref("relation", name), name)

    def column(self, owner: str, name: str) -> str:
        """The new name of a column."""
        return self.renamed.get(Ref("column", owner, name), name)

    def routine(self, old: Routine) -> Routine:
        """A routine with its new name, and those of its types."""
        arguments = tuple(replace(one, type=self._type(one.type)) for one in old.arguments)
        options = old.aggregation and replace(old.aggregation, state_type=self._type(old.aggregation.state_type))
        name = self.renamed.get(routine_ref(old), old.name)
        return replace(old, name=name, arguments=arguments, result=self._type(old.result), aggregation=options)

    def _type(self, text: str) -> str:
        old = user_type_name(text) or ""
        return text if self.name(old) == old else user_type_text(self.name(old)) + "[]" * text.endswith("[]")
