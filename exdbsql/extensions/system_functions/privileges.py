"""The privilege inquiries about the objects that GRANT does not know. Only superusers have privileges on them."""

from typing import Any

from exdbsql.extensions.system_functions import UNGRANTED
from exdbsql.extensions.system_functions.queries import query_value
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, invalid_argument
from exdbsql.schema.memory.long_texts import split_lazily
from exdbsql.schema.model.objects.access import PUBLIC
from exdbsql.schema.types.sql_types import OID, TEXT


def object_oid(transaction: Any, kind: str, catalog: str, column: str, target: str | int) -> int | None:
    """The OID of an object. An unknown OID gives None, and an unknown name raises 42704."""
    key, key_type = (column, TEXT) if isinstance(target, str) else ("oid", OID)
    sql = f"SELECT oid FROM pg_catalog.{catalog} WHERE {key} = $1"
    oid: int | None = query_value(sql, [key_type], transaction, target)
    if oid is None and isinstance(target, str):
        raise ProgrammingError(f'{kind} "{target}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    return oid


def has_privilege(function: str, transaction: Any, *arguments: Any) -> bool | None:
    """One of `UNGRANTED`. The arguments are an optional role, the object and the privileges."""
    kind, catalog, column, known = UNGRANTED[function]
    role, target, privileges = (transaction.given_values.current_user, *arguments)[-3:]
    role_id = None if role == PUBLIC else object_oid(transaction, "role", "pg_roles", "rolname", role)
    for text in map(str.strip, split_lazily(privileges, ",")):
        if text.upper().removesuffix(" WITH GRANT OPTION") not in known:
            raise invalid_argument(f'unrecognized privilege type: "{text}"')
    if catalog and object_oid(transaction, kind, catalog, column, target) is None:
        return None
    return bool(query_value("SELECT rolsuper FROM pg_catalog.pg_roles WHERE oid = $1", [OID], transaction, role_id))
