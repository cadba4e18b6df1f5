"""The warnings of the status. Each names a problem that does not affect readiness yet, and its remedy."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from exdbsql.cluster.host.foreign_members import foreign_member_warning
from exdbsql.monitoring.status_types import CertificateStatus, ClusterStatus, SiteStatus

DAY_S: Final = 86400.0
NOTICE_S: Final = 30 * DAY_S
"""How long before the end of a certificate the warnings begin."""

_PORTS: Final = {"sql": "the SQL and HTTP ports", "cluster": "the cluster port"}
_KINDS: Final = {"leaf": "certificate", "intermediate": "intermediate certificate", "authority": "authority"}


def cluster_warnings(cluster: ClusterStatus) -> Iterator[str]:
    """The warnings about members. A node without a quorum cannot tell which members are gone."""
    for one in cluster.members:
        if one.foreign_cluster_id and cluster.cluster_id:
            yield foreign_member_warning(one.node_id, one.address, one.foreign_cluster_id, cluster.cluster_id)
    for one in cluster.members:
        if cluster.quorum.has_quorum and one.rank and one.state != "active" and not one.foreign_cluster_id:
            yield (
                f"Voter {one.node_id} at {one.address or 'an unknown address'} is offline, and still raises the rank that "
                f"a quorum needs. If it will not return, run ALTER CLUSTER REMOVE NODE {one.node_id}."
            )


def certificate_warnings(
    certificates: Iterable[CertificateStatus], sites: Iterable[SiteStatus], now: float
) -> Iterator[str]:
    """The warnings about certificates that have expired at the Unix time `now`, or will soon."""
    for one in certificates:
        if one.expires_at - now <= NOTICE_S:
            remedy = "Rotate the authority" if one.kind == "authority" else "Renew it"
            name = f'The {_KINDS[one.kind]} "{one.subject}" of {_PORTS[one.port]}'
            yield f"{name} {_expiry(one.expires_at, now)}. {remedy}; the node needs no restart."
    for site in sites:
        if (end := site.certificate_expires_at) is not None and end - now <= NOTICE_S:
            yield f"A certificate of site {site.node_id} {_expiry(end, now)}. Renew it on the site."


def _expiry(end: float, now: float) -> str:
    return f"{'expires' if now < end else 'expired'} on {datetime.fromtimestamp(end, UTC):%Y-%m-%d at %H:%M} UTC"
