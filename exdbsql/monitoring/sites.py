"""The exchanges of sites: a site summarises its own, and a node of the hub lists all sites."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from exdbsql.cluster.host.site_reports import SiteReport
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.monitoring.status_types import CertificateStatus, ClusterStatus, ExchangeStatus, SiteStatus
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.lexer.stored_names import split_name

if TYPE_CHECKING:
    from exdbsql.cluster.host.node import ClusterNode


def report_to_hub(
    engine: Engine, node: ClusterNode, exchanges: Iterable[ExchangeStatus], certificates: Iterable[CertificateStatus]
) -> None:
    """Tell each connected node about the schedules that name it, once one of them has run.

    The other voters get the report for a home, which stands for them in the schedules.
    """
    held, connected = _quarantined(engine).total(), {one.node_id for one in node.active_nodes()}
    end = min((int(one.expires_at) for one in certificates), default=None)
    version = engine.dictionary.version
    reports = {
        peer: SiteReport(_last_success(own), _backlog(engine, node, peer), held, _error(own), end, version)
        for peer, own in _by_node(exchanges).items()
        if peer in connected and any(one.successes or one.failures for one in own)
    }
    for home in engine.dictionary.database_homes.values():
        if home.node in reports:
            reports = dict.fromkeys(connected & node.exchange.voters(), reports[home.node]) | reports
    node.member_progress.own_reports = reports


def site_statuses(
    engine: Engine,
    node: ClusterNode,
    cluster: ClusterStatus,
    exchanges: Iterable[ExchangeStatus],
    saved: Mapping[int, int],
) -> Iterator[SiteStatus]:
    """Combine the reports of the sites with this node's own schedules and quarantines.

    `saved` has the schema versions that sites have reported before this node started.
    """
    if node.params.hub_only:
        return
    reports, admissions = node.member_progress.reports, engine.dictionary.access.admissions
    held, scheduled = _quarantined(engine), _by_node(exchanges)
    sites = {*node.status().sites, *reports, *admissions, *held, *scheduled, *saved}
    for member in cluster.members:
        if (site := member.node_id) in sites and not member.rank:
            report, own = reports.get(site), scheduled.get(site, [])
            error = "; ".join(filter(None, (_error(own), report.error if report else "")))
            version = report.schema_version if report else saved.get(site)
            yield SiteStatus(
                node_id=site,
                is_connected=member.state == "active",
                is_confined=site in admissions,
                last_success=_last_success(own, *([report.last_success] if report else [])),
                backlog=report.backlog if report else None,
                is_failing=bool(error),
                error=error or None,
                quarantined=held[site],
                quarantined_on_site=report.quarantined if report else None,
                certificate_expires_at=report.certificate_expires_at if report else None,
                schema_lag=None if version is None else max(0, engine.dictionary.version - version),
            )


def _by_node(exchanges: Iterable[ExchangeStatus]) -> dict[int, list[ExchangeStatus]]:
    found = defaultdict(list)
    for one in exchanges:
        found[one.node_id].append(one)
    return found


def _last_success(exchanges: Sequence[ExchangeStatus], *others: float | None) -> float | None:
    """The oldest counts, because a working GATHER must not hide a failing SCATTER."""
    times = *others, *(one.last_success for one in exchanges if one.command != "evict")
    return min((one or 0 for one in times), default=0) or None


def _error(exchanges: Sequence[ExchangeStatus]) -> str:
    return "; ".join(f"{one.schedule}: {one.last_error}" for one in exchanges if one.is_failing)


def _quarantined(engine: Engine) -> Counter[int]:
    tables = filter(None, [store.distributed for store in list(engine.tables.values())])
    return sum((dots.conflicts.quarantine.counts() for dots in tables), Counter())


def _backlog(engine: Engine, node: ClusterNode, peer: int) -> int:
    total = 0
    for store in list(engine.tables.values()):
        home = engine.dictionary.database_homes.get(split_name(store.name)[0])
        if (dots := store.distributed) is not None and (home is None or home.node == peer):
            foreign = {origin: last for origin, last in dict(dots.vector).items() if node_of(origin) != node.node_id}
            known = node.exchange.offered_to(peer, store.definition.id)
            total += engine.exchange.count_unknown_to(store.name, known | Knowledge(foreign))
    return total
