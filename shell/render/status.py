"""The report of ``exdbsql status``. Its input is the decoded result of ``exdb_status()``."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from exdbsql.shell.render.escaping import visible
from exdbsql.shell.render.formats import render
from exdbsql.shell.render.local_result import columns
from exdbsql.shell.render.settings import Settings
from exdbsql.shell.render.tables import Look

Document = dict[str, Any]

SLOW_SHOWN: Final = 5
QUERY_WIDTH: Final = 70
_NUMBERS: Final = (
    "node",
    "rank",
    "applied",
    "rows",
    "memory",
    "conflicts",
    "unshipped",
    "quarantined",
    "failures",
    "duration",
)

_PREPOSITIONS = {"scatter": "to", "gather": "from", "evict": "received by"}


def status_lines(status: Document, previous: Document | None = None) -> Iterator[str]:
    """The lines of the report. With an earlier status of the same node, it includes rates."""
    for label, text in _summary(status, previous):
        yield f"{label + ':':<14}{visible(text)}"
    if status["cluster"] is not None:
        yield from _table([_member(member) for member in status["cluster"]["members"]])
    yield from _table(_tables(status))
    yield from _exchanges(status["exchanges"])
    yield from _sites(status["sites"])
    yield from _table([_slow(statement) for statement in status["slow_statements"][:SLOW_SHOWN]])


def _summary(status: Document, previous: Document | None) -> Iterator[tuple[str, str]]:
    uptime = timedelta(seconds=max(0, int(status["taken_at"] - status["started_at"])))
    storage, cluster = "durable" if status["durable"] else "in memory", status["cluster"]
    yield "Database", f"{status['database']}, {storage}, version {status['version']}, up {uptime}"
    if cluster is None:
        yield "Role", status["role"]
    else:
        yield "Role", f"{status['role']} (node {cluster['node_id']}, term {cluster['term']}), {cluster['state']}"
        reason = cluster["quorum"]["reason"].removeprefix("no quorum: ").removeprefix("quorum: ")
        yield "Quorum", f"{'yes' if cluster['quorum']['has_quorum'] else 'NO'}, {reason}"
        if (tolerated := cluster["quorum"]["tolerated_failures"]) is not None:
            yield "May fail", f"{tolerated or 'NO'} more {'voter' if tolerated == 1 else 'voters'}"
        if verdict := cluster.get("verdict"):  # A node of the previous release reports none.
            yield "Writes", "accepted" if verdict["writes"] == "accepted" else verdict["writes"].upper()
            if verdict["cause"]:
                yield "Diagnosis", f"{verdict['effect']} {verdict['cause']}"
            if verdict["remedy"]:
                yield "What to do", verdict["remedy"]
        yield "Features", f"level {cluster['feature_level']} is active"
        if cluster["waits_for"] and not (verdict and verdict["names_wait"]):
            yield "Waits for", cluster["waits_for"]
    for home in status.get("homes", ()):  # A node of the previous release reports none.
        node = "none" if home["node_id"] is None else f"node {home['node_id']}"
        yield "Home", f"{home['database']}: {node}, {home['state']}"
    if not status["ready"]:
        yield "Not ready", status["why_not_ready"]
    for warning in status["warnings"]:
        yield "Warning", warning
    if ends := [one["expires_at"] for one in status["certificates"]]:
        yield "Certificates", f"valid until {datetime.fromtimestamp(min(ends), UTC):%Y-%m-%d %H:%M} UTC"
    states = "{total} ({active} active, {waiting} waiting for a lock, {idle_in_transaction} idle in transaction)"
    yield "Connections", states.format_map(status["connections"])
    yield "Transactions", ", ".join(_counter(name, status, previous) for name in ("commits", "rollbacks", "conflicts"))
    memory = _size(sum(table["memory_bytes"] or 0 for table in status["tables"]))
    limit = f", limit {_size(status['memory_limit'])}" if status["memory_limit"] else ""
    yield "Tables", f"{len(status['tables'])}, about {memory}{limit}"
    if disk := status["disk"]:
        reads = disk["cache_hits"] + disk["cache_misses"]
        rate = f", hit rate {disk['cache_hits'] / reads:.0%}" if reads else ""
        yield "On disk", f"{_size(disk['file_bytes'])}, cache {_size(disk['cache_bytes'])}{rate}"
    if snapshot := status["oldest_snapshot"]:
        owner = f"session {snapshot['pid']}" if snapshot["pid"] else "a cursor or a task of the node"
        age = f", open for {timedelta(seconds=int(snapshot['age_s']))}" if snapshot["age_s"] else ""
        yield "Old snapshot", f"held by {owner}{age}"
    if status["backup"] is not None:
        yield "Last backup", _backup(status["backup"])
    if archive := status["archive"]:
        yield "Archive", _archive(archive)
    for task in status["failed_tasks"]:
        yield "Failed task", f"{task['name']}, failure {task['failures']}: {task['last_error'] or 'see the log'}"
    for name in status["discarded_files"]:
        yield "Discarded", f"rows are saved in {name}; remove the file when you have checked it"


def _backup(backup: Document) -> str:
    success, failure = backup["last_success"], backup["last_failure"]
    parts = [_time(success) if success else "none yet", backup["last_file"]]
    if failure and failure > (success or 0):
        parts += [f"FAILED at {_time(failure)}", backup["last_error"]]
    return ", ".join(filter(None, parts))


def _archive(archive: Document) -> str:
    backup, start, end = (archive[key] and _time(archive[key]) for key in ("last_backup", "gap_start", "gap_end"))
    parts = [archive["url"], f"lag {archive['lag_s']:.1f} s", f"last backup {backup}" if backup else "no backup yet"]
    parts += [start and f"GAP from {start} to {end or 'now'}", archive["is_failing"] and "FAILING"]
    return ", ".join(filter(None, [*parts, archive["last_error"]]))


def _time(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds):%Y-%m-%d %H:%M:%S}"


def _counter(name: str, status: Document, previous: Document | None) -> str:
    count = status["counters"][name]
    if previous is None or previous["started_at"] != status["started_at"] or previous["taken_at"] >= status["taken_at"]:
        return f"{name} {count}"
    return (
        f"{name} {count} ({(count - previous['counters'][name]) / (status['taken_at'] - previous['taken_at']):.0f}/s)"
    )


def _member(member: Document) -> Document:
    health = member["health"] or "healthy"
    notes = {
        health: health != "healthy",
        "in another cluster": member["foreign_cluster_id"],
        "leader": member["is_leader"],
        "this node": member["is_self"],
        "rank not counted": member["state"] == "active" and not (member["counts"] or member["silent_s"]),
        "connected in one direction only": member.get("is_half_connected"),
        f"silent for {member['silent_s']:.0f} s": member["silent_s"],
    }
    lag, round_trip_s = member["lag_entries"], member["round_trip_s"]
    return {
        "node": member["node_id"],
        "address": member["address"],
        "rank": member["rank"],
        "state": ", ".join([member["state"], *(note for note, applies in notes.items() if applies)]),
        "version": member["version"],
        "applied": member["applied"],
        "lag": lag and f"{lag} {'entry' if lag == 1 else 'entries'}, {member['lag_s']:.1f} s",
        "round trip": None if round_trip_s is None else f"{1000 * round_trip_s:.1f} ms",
    }


def _tables(status: Document) -> list[Document]:
    tables, rows = status["tables"], []
    has_databases = any(table["database"] != status["database"] for table in tables)
    has_quarantined = any(table["quarantined"] for table in tables)
    has_unshipped = any(table["unshipped"] for table in tables)
    for table in tables:
        row = {"database": table["database"]} if has_databases else {}
        row |= {
            "table": table["name"] if table["schema"] == "public" else f"{table['schema']}.{table['name']}",
            "kind": table["kind"],
            "rows": table["rows"],
            "memory": None if table["memory_bytes"] is None else _size(table["memory_bytes"]),
            "conflicts": table["conflicts"],
        }
        if status["disk"]:
            row |= {"storage": _place(table), "disk": _size(table["disk_bytes"]) if table["disk_bytes"] else ""}
        if has_unshipped:
            row["unshipped"] = max(table["unshipped"].values(), default="")
        if has_quarantined:
            row["quarantined"] = sum(table["quarantined"].values()) or ""
        rows.append(row)
    return rows


def _place(table: Document) -> str:
    moved = table["moved_rows"]
    return f"{table['storage']}" + ("" if moved is None else f", {moved / max(table['rows'], 1):.0%} moved")


def _sites(sites: Sequence[Document]) -> Iterator[str]:
    yield from _table([_site(one) for one in sites])
    yield from (visible(f"site {one['node_id']}: {one['error']}") for one in sites if one["error"])


def _site(one: Document) -> Document:
    state = "FAILED" if one["is_failing"] else "ok" if one["last_success"] else "waiting"
    figures = "backlog", "quarantined", "quarantined_on_site", "schema_lag"
    return {
        "site": one["node_id"],
        "state": state if one["is_connected"] else "offline",
        "last success": _time(one["last_success"]) if one["last_success"] else "none yet",
        **{name.replace("_", " "): "?" if one[name] is None else one[name] for name in figures},
    }


def _exchanges(exchanges: Sequence[Document]) -> Iterator[str]:
    yield from _table([_exchange(one) for one in exchanges])
    for one in exchanges:
        if one["is_failing"] and one["last_error"]:
            yield visible(f"{one['schedule']}, node {one['node_id']}: {one['last_error']}")


def _exchange(one: Document) -> Document:
    state = "ok" if one["last_success"] else "waiting"
    return {
        "schedule": one["schedule"],
        "exchange": f"{one['command']} {_PREPOSITIONS[one['command']]} node {one['node_id']}",
        "state": "FAILED" if one["is_failing"] else state,
        "last success": _time(one["last_success"]) if one["last_success"] else "none yet",
        **{name: one[name] for name in ("rows", "failures", "conflicts")},
    }


def _slow(statement: Document) -> Document:
    query = " ".join(statement["query"].split())
    return {
        "finished": _time(statement["finished_at"]),
        "duration": f"{statement['duration_ms']:.1f} ms",
        "user": statement["user"],
        "slow statement": query if len(query) <= QUERY_WIDTH else query[: QUERY_WIDTH - 3] + "...",
    }


def _table(rows: Sequence[Document]) -> Iterator[str]:
    if rows:
        heads = columns(*((name, "bigint" if name in _NUMBERS else "text") for name in rows[0]))
        values = [tuple("?" if value is None else str(value) for value in row.values()) for row in rows]
        yield ""
        yield from filter(None, render(heads, values, Settings(format="table"), Look(footer=False), terminal_width=0))


def _size(size: int) -> str:
    for unit, factor in (("GB", 2**30), ("MB", 2**20), ("kB", 2**10)):
        if size >= factor:
            return f"{size / factor:.1f} {unit}"
    return f"{size} B"
