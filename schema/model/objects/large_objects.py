"""The metadata of a large object. It is a row of a system table, and no part of the dictionary."""

from typing import Final, NamedTuple, Self

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.objects.access import (
    LARGE_OBJECT,
    PUBLIC,
    SUPERUSER,
    Access,
    Acl,
    Grant,
    ObjectKey,
    initial_acl,
)
from exdbsql.schema.sqlstate import UNDEFINED_OBJECT
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.codec import pack, unpack_tuples

PAGE_BYTES: Final = 2048
MAX_BYTES: Final = (2**31 - 1) * PAGE_BYTES


class LargeObject(NamedTuple):
    """A row of `LARGE_OBJECTS`.

    Attributes:
        database, owner: their OIDs.
        revision: makes the row differ after each change of the pages.
        grants: the packed list, with the OIDs of roles. It is empty for the initial list.
    """

    database: int
    oid: int
    owner: int
    size: int = 0
    revision: int = 0
    grants: bytes = b""
    comment: str = ""

    @property
    def key(self) -> ObjectKey:
        """Its key in the result of `listed_in`."""
        return ObjectKey(LARGE_OBJECT, str(self.oid))

    @property
    def roles(self) -> set[int]:
        """The OIDs of the owner, the grantees and the grantors."""
        grants = [Grant(*one) for one in unpack_tuples(self.grants)] if self.grants else ()
        return {self.owner, *(int(role) for one in grants for role in (one.grantee, one.grantor))}

    def acl(self, access: Access) -> Acl:
        """The owner and the privileges. The superuser replaces an owner that was dropped concurrently."""
        names = {0: PUBLIC} | {role.id: role.name for role in access.roles.values()}
        owner = names.setdefault(self.owner, SUPERUSER)
        if not self.grants:
            return initial_acl(LARGE_OBJECT, owner)
        grants = (
            Grant(names[grantee], privilege, names[grantor], grantable)
            for grantee, privilege, grantor, grantable in unpack_tuples(self.grants)
            if grantee in names and grantor in names
        )
        return Acl(owner, frozenset(grants))

    def with_acl(self, acl: Acl, access: Access) -> Self:
        """The inverse of `acl`."""
        oids = {PUBLIC: 0} | {role.name: role.id for role in access.roles.values()}
        grants = sorted((oids[one.grantee], one.privilege, oids[one.grantor], one.grantable) for one in acl.grants)
        is_initial = acl == initial_acl(LARGE_OBJECT, acl.owner)
        return self._replace(owner=oids[acl.owner], grants=b"" if is_initial else pack(grants))

    def listed_in(self, access: Access) -> Access:
        """A copy of `access` that has the object, so that the rules for all other objects apply to it."""
        return replace(access, objects=access.objects.set(self.key, self.acl(access)))


def missing_object(oid: int | str) -> ProgrammingError:
    """The error 42704."""
    return ProgrammingError(f"large object {oid} does not exist", sqlstate=UNDEFINED_OBJECT)
