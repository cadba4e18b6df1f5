"""Refuses the actions of ALTER TABLE that would make a partition differ from its parent."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.partitions.keys import require_outside_key
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_table
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Check, ForeignKey, Table, UniqueKey
from exdbsql.schema.model.partitioning.partition_tree import original_of, partitions_of
from exdbsql.schema.model.statements import ddl_actions as actions


def check_named(table: Table, name: str) -> Check | None:
    """The CHECK of a table that has this name in any schema."""
    return next((one for one in table.checks if one.name == sibling_name(table.name, name)), None)


def check_on_partition(parent: Table, table: Table, action: actions.AlterAction) -> None:
    """Check an action of a statement that names a partition."""
    match action:
        case actions.AddColumn():
            raise ProgrammingError("cannot add column to a partition", sqlstate=sqlstate.WRONG_OBJECT_TYPE)
        case actions.DropColumn(name) if table.has_column(name):
            raise invalid_table(f'cannot drop inherited column "{name}"')
        case actions.RenameColumn(name) if table.has_column(name):
            raise invalid_table(f'cannot rename inherited column "{name}"')
        case actions.SetType(name) | actions.SetExpression(name) if table.has_column(name):
            raise invalid_table(f'cannot alter inherited column "{name}"')
        case actions.DropExpression(name) if table.has_column(name):
            raise invalid_table("cannot drop generation expression from inherited column")
        case actions.SetNotNull(name, False) if parent.has_column(name) and parent.column(name).not_null:
            raise invalid_table(f'column "{name}" is marked NOT NULL in parent table')
        case actions.RenameConstraint(name) if check_named(parent, name):
            raise invalid_table(f'cannot rename inherited constraint "{name}"')
        case actions.DropConstraint(name) if name in table.constraint_names:
            if check_named(parent, name) or original_of(table, name) or original_of(table, name, "foreign key"):
                raise invalid_table(f'cannot drop inherited constraint "{name}" of relation "{table.name}"')
        case actions.AlterConstraint(name) if original := original_of(table, name, "foreign key"):
            raise ProgrammingError(
                f'cannot alter constraint "{name}" on relation "{table.name}"',
                sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
                detail=f'Constraint "{name}" is derived from constraint "{original}" of relation "{parent.name}".',
            )


def check_on_partitioned(dictionary: Dictionary, table: Table, action: actions.AlterAction, *, only: bool) -> None:
    """Check an action that a partitioned table gets from the statement or from its own parent."""
    match action:
        case actions.DropColumn(name):
            require_outside_key(table, name, "drop")
        case actions.SetType(name):
            require_outside_key(table, name, "alter")
        case actions.UseIndex():
            raise NotSupportedError("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables")
        case actions.AddColumn(column) if column.identity and partitions_of(dictionary, table):
            raise invalid_table("cannot recursively add identity column to table that has child tables")
        case actions.AddConstraint(no_inherit=True):
            raise invalid_table(f'cannot add NO INHERIT constraint to partitioned table "{table.name}"')
        case actions.AddConstraint(ForeignKey() as key) if only or not key.is_valid:
            what = "use ONLY for" if only else "add NOT VALID"
            message = (
                f'cannot {what} foreign key on partitioned table "{table.name}" referencing relation "{key.parent}"'
            )
            raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    for partition in partitions_of(dictionary, table) if only else ():
        if problem := _problem_of_only(table, partition, action):
            raise invalid_table(problem, hint="Do not specify the ONLY keyword.")


def _problem_of_only(table: Table, partition: Table, action: actions.AlterAction) -> str | None:
    nullable = {column.name for column in partition.columns if not column.not_null}
    not_added = "constraint must be added to child tables too"
    not_removed = "cannot remove constraint from only the partitioned table when partitions exist"
    problem = None
    match action:
        case actions.AddColumn():
            problem = "column must be added to child tables too"
        case actions.DropColumn(name) if table.has_column(name):
            problem = "cannot drop column from only the partitioned table when partitions exist"
        case actions.RenameColumn(name):
            problem = f'inherited column "{name}" must be renamed in child tables too'
        case actions.SetType(name):
            problem = f'type of inherited column "{name}" must be changed in child tables too'
        case actions.SetExpression():
            problem = "generation expression must be changed in child tables too"
        case actions.DropExpression():
            raise NotSupportedError("ALTER TABLE / DROP EXPRESSION must be applied to child tables too")
        case actions.SetNotNull(name, not_null) if name in nullable or not not_null:
            problem = not_added if not_null else not_removed
        case actions.AddConstraint(UniqueKey() as key, True) if nullable.intersection(key.columns):
            problem = not_added
        case actions.AddConstraint(Check()):
            problem = not_added
        case actions.DropConstraint(name) if check_named(table, name):
            problem = not_removed
        case actions.RenameConstraint(name) if check_named(table, name):
            problem = f'inherited constraint "{name}" must be renamed in child tables too'
        case actions.ValidateConstraint(name) if (check := check_named(table, name)) and not check.is_valid:
            problem = "constraint must be validated on child tables too"
    return problem
