"""The effect of utility statements on large objects. They change rows and not the dictionary."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from exdbsql.commands.context import CommandSession
from exdbsql.commands.definitions.roles import report_change
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.txn.system.large_objects import LargeObjects, may_have_objects
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.changes.privilege_changes import change_access, with_owner, without_grantees
from exdbsql.schema.changes.role_changes import role_in_use
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import LARGE_OBJECT, Access
from exdbsql.schema.model.objects.large_objects import LargeObject
from exdbsql.schema.model.statements.access_actions import (
    DropOwned,
    DropRoles,
    GrantPrivileges,
    ReassignOwned,
    SetOwner,
)
from exdbsql.schema.model.statements.ddl_statements import AccessChange, CreateDatabase, DdlStatement, DropDatabase

_LISTED: Final = 100


def _perform(session: CommandSession, work: Callable[[Transaction], None]) -> None:
    session.check_roles()
    session.perform(lambda txn: session.coordination.run_ddl(txn, lambda: work(txn)))


def set_comment(session: CommandSession, oid: int, text: str | None) -> None:
    """COMMENT ON LARGE OBJECT."""

    def work(txn: Transaction) -> None:
        objects = LargeObjects(txn)
        objects.lock(oid, "COMMENT")
        one = objects.get(oid)
        one.listed_in(txn.below.access).require_owner(session.settings.current_user, one.key)
        objects.save(one._replace(comment=text or ""))

    _perform(session, work)


def change_privileges(session: CommandSession, change: AccessChange) -> bool:
    """Run GRANT, REVOKE or OWNER TO on large objects. Return False for any other statement."""
    action = change.action
    if not isinstance(action, GrantPrivileges | SetOwner) or action.kind != LARGE_OBJECT:
        return False

    def work(txn: Transaction) -> None:
        objects = LargeObjects(txn)
        for name in (action.name,) if isinstance(action, SetOwner) else action.names or ():
            objects.lock(int(name), change.tag)
            one, access = objects.get(int(name)), txn.below.access
            single = change if isinstance(action, SetOwner) else replace(change, action=replace(action, names=(name,)))
            made, notices = change_access(new_dictionary(access=one.listed_in(access)), single)
            report_change(session, notices)
            objects.save(one.with_acl(made.access.acl(one.key), access))

    _perform(session, work)
    return True


def follow_owners(session: CommandSession, change: AccessChange) -> None:
    """Like `follow_ddl`, for a statement that leaves the dictionary as it is."""
    if isinstance(change.action, DropOwned | ReassignOwned):
        _perform(session, lambda txn: follow_ddl(txn, change, txn.below))


def follow_ddl(txn: Transaction, statement: DdlStatement, before: Dictionary) -> None:
    """Complete a statement on roles or databases that the transaction has just run."""
    if not may_have_objects(txn):
        return
    match statement:
        case DropDatabase(name=name) if name in before.databases:
            _unlink_all(LargeObjects(txn, before.oid_of.database_key(name)))
        case CreateDatabase(name=name):  # A concurrent commit may have left objects in a dropped one of this OID.
            _unlink_all(LargeObjects(txn, txn.below.oid_of.database_key(name)))
        case AccessChange(action=DropRoles(names=names)):
            for name in names:
                if dependents := list(islice(_dependents(txn, before, name), _LISTED)):
                    raise role_in_use(name, dependents)
        case AccessChange(action=DropOwned() | ReassignOwned() as action):
            _change_owned(LargeObjects(txn), before.access, statement.role, action)


def _unlink_all(objects: LargeObjects) -> None:
    for one in objects:
        objects.check_writable("DROP DATABASE")
        objects.unlink(one)


def _naming(objects: LargeObjects, access: Access, roles: Sequence[str]) -> Iterator[LargeObject]:
    oids = {access.roles[name].id for name in roles if name in access.roles}
    return (one for one in objects if one.roles & oids)


def _dependents(txn: Transaction, dictionary: Dictionary, role: str) -> Iterator[str]:
    for database in dictionary.databases:
        for one in _naming(LargeObjects(txn, dictionary.oid_of.database_key(database)), dictionary.access, [role]):
            yield f"{'owner of' if one.acl(dictionary.access).owner == role else 'privileges for'} {one.key}"


def _change_owned(objects: LargeObjects, access: Access, user: str, action: DropOwned | ReassignOwned) -> None:
    for seen in _naming(objects, access, action.roles):
        objects.lock(seen.oid, "a change of owned objects")
        if (one := objects.find(seen.oid)) is None:
            continue
        acl = one.acl(access)
        if isinstance(action, ReassignOwned):
            if acl.owner in action.roles:
                objects.save(one.with_acl(with_owner(acl, action.owner), access))
        elif acl.owner in action.roles:
            objects.unlink(one)
        elif access.is_member(user, acl.owner, inherited=True):
            objects.save(one.with_acl(without_grantees(acl, action.roles), access))
