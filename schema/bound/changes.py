"""Describes what DDL has done to the objects that definitions can use."""

from dataclasses import field, replace

from exdbsql.schema.bound.refs import Ref, routine_ref
from exdbsql.schema.lexer.stored_names import in_schema
from exdbsql.schema.model import ddl_actions as actions
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.oids import relations_of
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.routine_lookup import find_routine
from exdbsql.schema.model.routine_types import user_type_name, user_type_text
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.table import Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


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


def changes_of(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Changes:
    """The changes of a statement that has turned `before` into `made`."""
    changes = Changes(cascades=getattr(statement, "cascade", False))
    _note_statement(changes, before, statement)
    for part, key, old, new in changed_entries(parts_of(before), parts_of(made)):
        if part == "routines" and {one.inputs for one in new or ()} - {one.inputs for one in old or ()}:
            changes.overloaded.add(key)
        if old is None:
            continue
        if part != "types":
            gone = (name for name in relations_of(part, key, old) if name not in made.relation_names())
            changes.dropped.update(Ref("relation", name) for name in gone)
        elif new is None:
            changes.dropped.add(Ref("type", key))
        if new is not None and part in ("tables", "types"):
            former, names = (
                one.column_names if part == "tables" else (*dict(one.attributes or ()),) for one in (old, new)
            )
            changes.dropped.update(Ref("column", key, name) for name in set(former).difference(names))
            if former != names:
                changes.reshaped.add(key)
            elif part == "tables" and old.unique_keys != new.unique_keys:
                changes.constrained.add(key)
        elif part == "indexes" and old.exclusion and old.table in made.tables:
            changes.constrained.add(old.table)
    changes.dropped -= changes.renamed.keys()
    changes.reshaped.update(one.name for one in changes.dropped | changes.retyped if one.kind == "column")
    return changes


def _note_statement(changes: Changes, before: Dictionary, statement: ddl.DdlStatement) -> None:
    """Record what a comparison cannot tell: renames, and columns that are replaced under their own names."""
    match statement:
        case ddl.AlterTable(name):
            for action in statement.actions:
                _note_action(changes, before.tables[name], action)
        case ddl.AlterView(name, column=(str(old), str(new))):
            changes.rename(Ref("column", name, old), new)
        case ddl.AlterView(name, new) | ddl.AlterIndex(name, new) | ddl.AlterSequence(name, new_name=str(new)):
            changes.rename(Ref("relation", name), new)
        case ddl.CreateView(view) if view.name in before.views:
            changes.reshaped.add(view.name)
        case ddl.AlterRoutine(target, new_name=new_name, schema=schema):
            routine = find_routine(before, target)
            changes.rename(
                routine_ref(routine), in_schema(schema, routine.name) if schema else new_name or routine.name
            )
        case ddl.AlterType(name, ddl.RenameType(new)):
            changes.rename(Ref("type", name), new)
        case ddl.AlterType(name, ddl.RenameLabel(old, new)):
            changes.rename(Ref("label", name, old), new)
        case ddl.AlterType(name, ddl.ChangeAttributes(listed)):
            for verb, old, attribute, _, cascade in listed:
                if attribute is not None and verb == "rename":
                    changes.rename(Ref("column", name, old), attribute.name)
                elif verb == "drop":
                    changes.drop(Ref("column", name, old), cascade=cascade)
                elif verb == "alter":
                    changes.retyped.add(Ref("column", name, old))


def _note_action(changes: Changes, table: Table, action: actions.AlterAction) -> None:
    match action:
        case actions.RenameTable(new):
            changes.rename(Ref("relation", table.name), new)
        case actions.RenameColumn(old, new):
            changes.rename(Ref("column", table.name, old), new)
        case actions.RenameConstraint(old, new) if old not in table.constraint_names or any(
            key.name == old for key in table.unique_keys
        ):
            changes.rename(Ref("relation", old), new)
        case actions.DropColumn(old):
            changes.drop(Ref("column", table.name, old), cascade=action.cascade)
        case actions.DropConstraint():
            changes.cascades |= action.cascade
        case actions.SetType(old) if not action.only_trims:
            changes.retyped.add(Ref("column", table.name, old))
