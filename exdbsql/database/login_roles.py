"""Decides whether a node's copy of the roles is recent enough for a login.

1. The superuser exists everywhere, so its login does not wait for the node to synchronise.
2. Any other name needs a node that has synchronised with its cluster since it started. Before that, the node has no
   roles, or those of an older state on its disk. It uses those once it has been cut off, unless its policy forbids it.
   If the disk has only the superuser, every trusted name would mean the superuser, so the node admits no other name.
3. A node first catches up, because another node may just have changed a role or created a database. Without
   a prompt answer it uses the roles that it has, because local reads and LOCAL tables need no quorum.
4. A detached node does not wait for its cluster, and uses the roles that it has.
5. A site does not catch up, because its link may be slow. The exception is a name that could mean the superuser only
   because the first role has not arrived yet.
6. A login is provisional if the node could not catch up before it checked the password. The session then ends if the
   node learns that the login was revoked. A site is always behind, so this applies there only to the superuser, before
   the first roles have arrived.
"""

from collections.abc import Mapping
from typing import Final

from exdbsql.database.database import Database
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.model.objects.access import SUPERUSER, Role

REFRESH_TIMEOUT_S: Final = 1.0
"""The longest wait for the cluster's answer. A node notices silent peers only later."""


def has_roles(database: Database, user: str | None, *, allows_stored: bool) -> bool:
    """Whether the node has received the roles that a login as `user` needs. This function does not block."""
    replication = database.replication
    if replication is None or not user or user == SUPERUSER:
        return True
    if replication.has_synchronised or replication.is_detached:
        return True
    has_stored = replication.is_ready and _has_other_roles(database)
    return allows_stored and has_stored and bool(replication.node.reads.was_cut_off)


def _has_other_roles(database: Database) -> bool:
    return database.dictionary.access.has_created_roles


def needs_refresh(database: Database, user: str | None) -> bool:
    """Whether to call `refresh_roles` before a login. This function does not block."""
    replication = database.replication
    if replication is None or replication.is_detached or not replication.is_ready:
        return False
    if not (replication.has_synchronised or replication.node.reads.was_cut_off):
        return False
    if replication.hub_only and (not user or user == SUPERUSER or _has_other_roles(database)):
        return False
    return bool(replication.node.status().has_quorum and not replication.node.reads.is_cut_off)


def refresh_roles(database: Database, timeout_s: float = REFRESH_TIMEOUT_S) -> bool:
    """Wait until the node has applied all that its cluster has committed, and return whether it has.

    A node without a quorum does not wait.
    """
    assert database.replication is not None
    node = database.replication.node
    try:
        node.require_quorum()
        node.read_mark(timeout_s)
    except Error:
        return False
    return True


def provisional_roles(database: Database) -> Mapping[str, Role]:
    """The roles whose logins are provisional if the node has not caught up for them (rule 6)."""
    replication, roles = database.replication, database.dictionary.access.roles
    if replication is not None and not replication.hub_only:
        return roles
    lacks_roles = database.is_joining and database.engine.keyring.site is None and roles[SUPERUSER].verifier is None
    return {SUPERUSER: roles[SUPERUSER]} if lacks_roles else {}


def roles_unavailable() -> OperationalError:
    """The error for a login that the node cannot check."""
    return OperationalError(
        "the node does not have the current roles of its cluster",
        sqlstate=states.CANNOT_CONNECT_NOW,
        retryable=True,
        hint=f'Try again, or connect to another node. The user "{SUPERUSER}" can connect now and run SHOW CLUSTER.',
    )
