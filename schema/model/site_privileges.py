"""What the roles of the confined sites may do, taken together."""

from exdbsql.schema.model.objects.access import DATABASE_OWNER, PUBLIC, Access, ObjectKey, database_key


class SitePrivileges:
    """The privileges of every role that a site has or can log in as, also through SET ROLE."""

    def __init__(self, access: Access) -> None:
        roles = [role for admission in access.admissions.values() for role in admission.roles]
        self._access = access
        self._grantees = {one for role in roles for one in (PUBLIC, *access.memberships(role))}

    def may_write(self, table: str) -> bool:
        """Whether a site may change rows of a table."""
        return self._allows(ObjectKey("table", table), "INSERT", "UPDATE", "DELETE")

    def may_use(self, sequence: str) -> bool:
        """Whether a site may call ``nextval``."""
        return self._allows(ObjectKey("sequence", sequence), "USAGE", "UPDATE")

    def _allows(self, key: ObjectKey, *privileges: str) -> bool:
        access, grantees = self._access, self._grantees
        holders = {one.grantee for one in access.acl(key).grants if one.privilege in privileges}
        if DATABASE_OWNER in holders:
            holders.add(access.acl(database_key(key.name)).owner)
        return "pg_write_all_data" in grantees or not holders.isdisjoint(grantees)
