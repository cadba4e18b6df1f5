"""What a node may define while its cluster can still have nodes of the previous release.

Such a node might misread a new definition, so the permanent definitions stay as they are until the activation.
"""

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.statements.access_actions import DefineRole, RemoveSite
from exdbsql.schema.model.statements.ddl_statements import (
    AccessChange,
    AlterMaterializedView,
    AlterSequence,
    DdlStatement,
)
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE


def check_ddl(dictionary: Dictionary, statement: DdlStatement) -> None:
    """Raise 55000 for a statement that would change definitions. One that is invalid raises its own error."""
    if not (_is_readable(statement) or dictionary.preview(statement) is dictionary):
        raise OperationalError(
            "definitions cannot be changed until the upgrade of the cluster is finished",
            sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Start all members with this version of exdbsql, and then run ALTER CLUSTER UPGRADE.",
        )


def _is_readable(statement: DdlStatement) -> bool:
    """Whether a statement only changes a password, an admission, a sequence's position, or whether a view has rows."""
    match statement:
        case AccessChange(action=Admission() | RemoveSite()):
            return True
        case AccessChange(action=DefineRole(create=False, options=options, memberships=())):
            return options.keys() <= {"verifier", "valid_until"}
        case AlterSequence(options=options, new_name=None):  # TRUNCATE ... RESTART IDENTITY runs it too.
            return options == SequenceOptions(restart=options.restart)
        case AlterMaterializedView():  # REFRESH runs it.
            return statement.is_populated is not None
    return False
