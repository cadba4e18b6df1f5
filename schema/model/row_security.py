"""Decides to whom row-level security applies, and with which policies."""

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import PUBLIC, ObjectKey, database_key, denied, schema_key
from exdbsql.schema.model.objects.policies import Policy
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of


def is_restricted(dictionary: Dictionary, table: str, role: str) -> bool:
    """Whether the policies of a table decide which rows a role may use, as ``row_security_active`` tells."""
    security, access = dictionary.policies.get(table), dictionary.access
    if security is None or not security.is_enabled:
        return False
    if role in access.roles and not access.roles[role].attributes.isdisjoint(("superuser", "bypassrls")):
        return False
    return security.is_forced or not access.owns(role, ObjectKey("table", table))


def may_read_all_rows(dictionary: Dictionary, table: str, role: str, columns: tuple[str, ...] | None = None) -> bool:
    """Whether a role may see values that do not pass through a plan, such as statistics. See `Access.allows`."""
    is_granted = dictionary.access.allows(role, ObjectKey("table", table), "SELECT", columns=columns)
    return is_granted and not is_restricted(dictionary, table, role)


def may_see_reported_rows(dictionary: Dictionary, table: str, role: str) -> bool:
    """Like `may_read_all_rows`, for errors and conflicts. They name a partition even if a statement used its parent."""
    above = ancestors_of(dictionary, dictionary.tables[table]) if table in dictionary.tables else ()
    is_hidden = any(is_restricted(dictionary, one.name, role) for one in above)
    return not is_hidden and may_read_all_rows(dictionary, table, role)


def has_row_privilege(dictionary: Dictionary, table: Table, role: str, privilege: str, *columns: str) -> bool:
    """Whether a role exists, and may use a table's rows by naming it or one of its partitioned ancestors.

    With `columns`, a privilege on each of those is enough.
    """
    access = dictionary.access
    return role in access.roles and any(
        access.allows(role, schema_key(one.name), "USAGE")
        and access.allows(role, ObjectKey("table", one.name), privilege, columns=columns or None)
        for one in (table, *ancestors_of(dictionary, table))
    )


def updatable_columns(dictionary: Dictionary, table: Table, role: str) -> frozenset[int]:
    """Return the positions of the columns that a role may update, by a privilege on the table or on the column."""
    if has_row_privilege(dictionary, table, role, "UPDATE"):
        return frozenset(range(len(table.columns)))
    names = enumerate(table.column_names)
    return frozenset(at for at, name in names if has_row_privilege(dictionary, table, role, "UPDATE", name))


def policies_of(dictionary: Dictionary, table: str, role: str) -> list[Policy]:
    """The policies of a table that name PUBLIC, or a role whose privileges `role` has."""
    roles = {PUBLIC, *dictionary.access.memberships(role, inherited=True, database=database_key(table).name)}
    return [one for one in dictionary.policies[table].policies if not roles.isdisjoint(one.roles)]


def require_unrestricted(dictionary: Dictionary, table: str, role: str, operation: str) -> None:
    """Raise 42501 if policies apply to a role. It guards each operation that uses all rows of a table."""
    if is_restricted(dictionary, table, role):
        raise would_be_affected(dictionary, table, role, operation)


def would_be_affected(dictionary: Dictionary, table: str, role: str, operation: str) -> ProgrammingError:
    """The error for an operation that must not omit rows."""
    error = denied(f'{operation} would be affected by row-level security policy for table "{bare_name(table)}"')
    if dictionary.access.owns(role, ObjectKey("table", table)):
        error.hint = "To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY."
    return error
