"""The functions and the operator of ``aclitem`` (PostgreSQL's manual, section 9.26)."""

from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function, calling
from exdbsql.engine.query.ir.expressions import slots
from exdbsql.schema.errors import DataError, NotSupportedError, invalid_argument
from exdbsql.schema.model.objects.access import Access
from exdbsql.schema.types.acl_items import LETTERS, AclItem
from exdbsql.schema.types.sql_types import BOOLEAN, OID, TEXT, VARCHAR, SqlType, array_of
from exdbsql.schema.values.array import Array

ACLITEM: Final = SqlType("aclitem")


def _access(transaction: Any) -> Access:
    if transaction is None:
        raise NotSupportedError("roles are not available in this context")
    access: Access = transaction.below.access
    return access


def _items(acl: Array) -> list[AclItem]:
    if any(isinstance(one, Array) for one in acl):
        raise invalid_argument("ACL arrays must be one-dimensional")
    if None in acl:
        raise DataError("ACL arrays must not contain null values", sqlstate="22004")
    return list(map(AclItem.parse, acl))


def _role_id(access: Access, name: str) -> int:
    """An item has a number in place of a role that does not exist."""
    is_number = name.isdecimal() and name not in access.roles
    return int(OID.parse(name)) if is_number else access.role(name).id if name else 0


def _explode(transaction: Any, acl: Array) -> list[tuple[int, int, str, bool]]:
    access = _access(transaction)
    return [
        (_role_id(access, item.grantor), _role_id(access, item.grantee), *privilege)
        for item in _items(acl)
        for privilege in item.privileges.items()
    ]


def makeaclitem(transaction: Any, grantee: int, grantor: int, privilege: str, is_grantable: bool) -> str:
    names = {role.id: name for name, role in _access(transaction).roles.items()}
    word = "TEMPORARY" if privilege.upper() == "TEMP" else privilege.upper()
    if word not in LETTERS:
        raise invalid_argument(f'unrecognized privilege type: "{privilege}"')
    return str(AclItem(names.get(grantee, str(grantee or "")), names.get(grantor, str(grantor)), {word: is_grantable}))


def acl_contains(acl: Array, text: str) -> bool:
    """Whether an item of the list has the roles of another, and at least its privileges and grant options."""
    wanted = AclItem.parse(text)
    held = (one.privileges for one in _items(acl) if (one.grantee, one.grantor) == (wanted.grantee, wanted.grantor))
    return any(all(name in one and one[name] >= option for name, option in wanted.privileges.items()) for one in held)


MODULE: Final = Module(
    functions=[
        Function(
            "aclexplode", (array_of(ACLITEM),), OID, "aclexplode(txn, {0})", names=(("aclexplode", _explode),),
            rows=(("grantor", OID), ("grantee", OID), ("privilege_type", TEXT), ("is_grantable", BOOLEAN)),
            volatility="stable",
        ),
        calling("makeaclitem", (OID, OID, TEXT, BOOLEAN), ACLITEM, makeaclitem, f"txn, {slots(4)}", volatility="stable"),
        calling("aclcontains", (array_of(ACLITEM), ACLITEM), BOOLEAN, acl_contains),
    ],
    casts=[
        *(Cast.by(string, ACLITEM, CastContext.EXPLICIT, "coerce_aclitem", ACLITEM.coerce) for string in (TEXT, VARCHAR)),
        Cast(ACLITEM, TEXT, CastContext.IMPLICIT),
    ],
    operators=[calling("@>", (array_of(ACLITEM), ACLITEM), BOOLEAN, acl_contains)],
)  # fmt: skip
