"""The warnings about certificates. Each names a problem that does not affect readiness yet, and its remedy."""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from exdbsql.monitoring.status_types import CertificateStatus, SiteStatus

DAY_S: Final = 86400.0
NOTICE_S: Final = 30 * DAY_S
"""How long before the end of a certificate the warnings begin."""

_PORTS: Final = {"sql": "the SQL and HTTP ports", "cluster": "the cluster port"}
_KINDS: Final = {"leaf": "certificate", "intermediate": "intermediate certificate", "authority": "authority"}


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
