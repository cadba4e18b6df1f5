"""The record that makes a node a confined site. It is replicated and stored with the roles."""

from typing import Final, NamedTuple

NO_CLUSTER: Final = -1
"""The cluster ID of an admission in a backup or a start-up schema."""

SAME_LOGINS: Final = ("",)
"""The logins of a statement without the clause LOGINS."""


class Admission(NamedTuple):
    """The result of ALTER CLUSTER ADMIT SITE. It is never deleted, so its node ID cannot become a trusted one.

    Attributes:
        key: the public key of the site's certificate, as base64 of its DER SubjectPublicKeyInfo.
        role: the role as which the hub exchanges rows with the site. It is empty after a removal.
        logins: the roles that can log in on the site.
        relays: whether the site may send the changes of other origins.
        cluster_id: the cluster that admitted it. In any other, such as a restored one, the site is *suspended*.
        removed_keys: the keys that REMOVE NODE has shut out.
    """

    node_id: int
    key: str
    role: str
    logins: tuple[str, ...] = ()
    relays: bool = False
    cluster_id: int = 0
    removed_keys: tuple[str, ...] = ()

    @property
    def removed(self) -> bool:
        """Whether REMOVE NODE has shut the site out."""
        return self.key in self.removed_keys

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles on which the admission depends."""
        return () if self.removed else (self.role, *self.logins)

    def is_active(self, cluster_id: int) -> bool:
        """Whether the site is neither removed nor suspended in this cluster."""
        return self.cluster_id == cluster_id and not self.removed
