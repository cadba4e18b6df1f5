"""Finds what DDL has done to the objects that definitions can use."""

from exdbsql.schema.lexer.stored_names import in_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import relations_of
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.entries.refs import Changes, Ref, routine_ref
from exdbsql.schema.model.names.routine_lookup import find_routine
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import DropOwned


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
        case ddl.DropDatabase() | ddl.AccessChange(action=DropOwned(cascade=True)):
            changes.cascades = True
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
