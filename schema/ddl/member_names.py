"""Gives the names that DDL never qualifies, such as those of constraints and rename targets, their object's schema."""

from typing import Any

from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.table_rules import with_constraint_names
from exdbsql.schema.structures.copies import replace


def with_member_names(statement: ddl.DdlStatement) -> ddl.DdlStatement:
    """The statement with stored names throughout."""
    match statement:
        case ddl.CreatePartition(table):
            return replace(statement, actions=tuple(_action(table.name, action) for action in statement.actions))
        case ddl.CreateTable(table):
            sequences = tuple((column, _placed(table.name, options)) for column, options in statement.sequences)
            exclusions = tuple(_placed(table.name, index) for index in statement.exclusions)
            return replace(statement, table=with_constraint_names(table), sequences=sequences, exclusions=exclusions)
        case ddl.CreateIndex(index):
            return replace(statement, index=_placed(index.table, index))
        case ddl.AlterTable(name):
            return replace(statement, actions=tuple(_action(name, action) for action in statement.actions))
        case ddl.AlterIndex() | ddl.AlterView() | ddl.AlterSequence() if statement.new_name:
            return replace(statement, new_name=sibling_name(statement.name, statement.new_name))
        case ddl.AlterType(name, ddl.RenameType() as action):
            return replace(statement, action=_placed(name, action))
        case ddl.CommentOn(key) if key.kind == "CONSTRAINT":
            return replace(statement, key=_placed(key.name, key, "part"))
    return statement


def _action(table: str, action: Any) -> Any:
    match action:
        case actions.AddConstraint(constraint):
            return replace(action, constraint=_placed(table, constraint))
        case actions.AddColumn():
            constraints = tuple(_action(table, added) for added in action.constraints)
            return replace(action, constraints=constraints, sequence=_placed(table, action.sequence))
        case actions.AddIdentity(name, identity, options):
            return actions.AddIdentity(name, identity, _placed(table, options))
        case actions.DropConstraint() | actions.ValidateConstraint() | actions.RenameTable():
            return _placed(table, action)
        case actions.AlterConstraint():
            return _placed(table, action)
        case actions.UseIndex():
            return _placed(table, _placed(table, action), "index")
        case actions.RenameConstraint():
            return _placed(table, _placed(table, action), "new_name")
        case actions.StorageSetting() | actions.SetReplicaIdentity():
            return _placed(table, action, "index")
    return action


def _placed(owner: str, part: Any, field: str = "name") -> Any:
    name = None if part is None else getattr(part, field)
    return replace(part, **{field: sibling_name(owner, name)}) if name else part
