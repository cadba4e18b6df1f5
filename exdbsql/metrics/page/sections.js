// Renders the summary, the nodes, the sites, the tables and the scheduled exchanges of a status.

import { UNKNOWN, badge, bytes, capitalized, count, duration, element, muted, number, show, time } from "./elements.js";

const KINDS = ["replicated", "distributed", "local"];
const NODE_COLUMNS = {
  Node: "", State: "", Address: "", Version: "", Rank: "number", Applied: "number", Lag: "number", "Round trip": "number",
};
const SITE_COLUMNS = {
  Site: "", State: "", "Last success": "", Backlog: "number", Quarantined: "number", "Schema lag": "number",
  Error: "wrap",
};
const TABLE_COLUMNS = { Name: "wrap", Rows: "number", Size: "number", Conflicts: "number" };
const EXCHANGE_COLUMNS = {
  Schedule: "wrap", Exchange: "", State: "", Every: "number", "Last success": "",
  Rows: "number", Failures: "number", Conflicts: "number",
};

export function showSections(status) {
  const { cluster } = status;
  for (const id of ["cluster", "lag-card"]) document.getElementById(id).hidden = !cluster;
  show("summary", ...(cluster ? clusterCards(cluster) : []), ...nodeCards(status), backupCard(status), ...archiveCards(status));
  if (cluster) show("nodes", table(NODE_COLUMNS, [element("tbody", "", ...cluster.members.map(memberRow))]));
  document.getElementById("hub").hidden = !status.sites.length;
  const sites = [...status.sites].sort((one, other) => urgency(other) - urgency(one));
  show("sites", table(SITE_COLUMNS, [element("tbody", "", ...sites.map((one) => siteRow(one, status.taken_at)))]));
  show("tables", status.tables.length ? tablesByKind(status) : muted("The database has no tables."));
  document.getElementById("schedules").hidden = !status.exchanges.length;
  show("exchanges", table(EXCHANGE_COLUMNS, [element("tbody", "", ...status.exchanges.map(exchangeRow))]));
}

const ago = (seconds) => `${duration(Math.max(1, Math.round(seconds)))} ago`;

function card(title, figure, detail, tone = "") {
  return element("section", "", element("h2", "", title), element("p", `figure ${tone}`, figure), muted(detail));
}

function clusterCards({ quorum, members, leader, term }) {
  const ranks = members.filter(({ rank }) => rank).map((member) => (member.counts ? member.rank : 0)).join(" + ");
  const margin = quorum.tolerated_failures === null ? "" : `\n${count(quorum.tolerated_failures, "more voter").replace(/^0/, "No")} may fail`;
  const sum = `Ranks ${ranks}\n${quorum.needed_rank} needed${quorum.has_quorum ? margin : ""}`;
  const tone = members.some(({ is_available }) => is_available === false) ? "warn" : "good";
  return [
    card("Quorum", `${quorum.present_rank} of ${quorum.total_rank}`, sum, quorum.has_quorum ? tone : "bad"),
    card("Leader", leader === null ? "None" : `Node ${leader}`, `Term ${term}`, leader === null ? "bad" : ""),
  ];
}

function nodeCards({ connections, tables, memory_limit, disk }) {
  const { active, waiting, idle_in_transaction } = connections;
  const states = `${active - waiting} active, ${waiting} waiting\n${idle_in_transaction} idle in transaction`;
  const total = (field) => tables.reduce((sum, one) => sum + (one[field] ?? 0), 0);
  const scope = tables.some((one) => one.rows === null) ? " in readable tables here" : " on this node";
  const limit = memory_limit ? `\nLimit ${bytes(memory_limit)}` : "";
  return [
    card("Connections to this node", number(connections.total), states),
    card("Table memory", bytes(total("memory_bytes")), count(total("rows"), "row") + scope + limit),
    ...(disk ? [diskCard(disk)] : []),
  ];
}

function diskCard({ file_bytes, cache_bytes, cache_hits, cache_misses }) {
  const reads = cache_hits + cache_misses;
  const rate = reads ? `\nHit rate ${Math.round((100 * cache_hits) / reads)}%` : "";
  return card("Table files on this node", bytes(file_bytes), `Cache ${bytes(cache_bytes)}${rate}`);
}

export const backupHasFailed = (backup) => (backup?.last_failure ?? 0) > (backup?.last_success ?? 0);

function archiveCards({ archive }) {
  if (!archive) return [];
  const { lag_s, gap_start, gap_end, is_failing } = archive;
  const gap = gap_start ? `Gap from ${time(gap_start)} to ${gap_end ? time(gap_end) : "now"}` : "No gap";
  return [card("Archive lag", `${number(Math.round(lag_s))} s`, gap, is_failing ? "bad" : "")];
}

function backupCard({ backup, archive, taken_at }) {
  if (!backup && archive?.last_backup) return card("Last backup", ago(taken_at - archive.last_backup), "In the archive");
  if (!backup) return card("Last backup", UNKNOWN, "No schedule on this node");
  const age = backup.last_success && ago(taken_at - backup.last_success);
  const counts = `${number(backup.successes)} written, ${number(backup.failures)} failed`;
  return card("Last backup", age || "None yet", counts, backupHasFailed(backup) ? "bad" : "");
}

function table(columns, bodies) {
  const titles = Object.entries(columns).map(([title, style]) => element("th", `muted ${style}`, title));
  return element("table", "", element("thead", "", element("tr", "", ...titles)), ...bodies);
}

function row(columns, values) {
  const cells = Object.entries(columns).map(([title, style], at) => {
    const cell = element("td", style, ...[values[at]].flat());
    cell.dataset.label = title;
    return cell;
  });
  return element("tr", "", ...cells);
}

function memberRow(member) {
  const { lag_entries, lag_s, round_trip_s } = member;
  return row(NODE_COLUMNS, [
    [element("b", "", `Node ${member.node_id}`), muted(member.is_self ? " this node" : "")],
    [memberState(member), " ", member.is_leader ? badge("leader", "Leader") : ""],
    member.address || UNKNOWN,
    member.version ?? UNKNOWN,
    number(member.rank),
    number(member.applied),
    lag_entries ? `${count(lag_entries, "entry", "entries")}, ${duration(lag_s)}` : number(lag_entries),
    round_trip_s === null ? UNKNOWN : `${(1000 * round_trip_s).toFixed(1)} ms`,
  ]);
}

function memberState({ state, silent_s, counts, health, is_half_connected }) {
  if (is_half_connected) return badge("bad", "Connected one way");
  if (state !== "active") return badge(state === "offline" ? "bad" : "", capitalized(state));
  if (silent_s) return badge("bad", `Silent for ${duration(silent_s)}`);
  if (health && health !== "healthy") return badge("bad", capitalized(health));
  return counts ? badge("good", "Active") : badge("warn", "Active, not counted");
}

export const hasQuarantine = (site) => Boolean(site.quarantined || site.quarantined_on_site);
const urgency = (site) => 4 * site.is_failing + 2 * hasQuarantine(site) + !site.is_connected;

function siteRow(site, now) {
  const there = site.quarantined_on_site ? ` here, ${number(site.quarantined_on_site)} on the site` : "";
  return row(SITE_COLUMNS, [
    [element("b", "", `Node ${site.node_id}`), muted(site.is_confined ? " confined" : " trusted")],
    siteState(site),
    site.last_success ? ago(now - site.last_success) : "None yet",
    number(site.backlog),
    number(site.quarantined) + there,
    number(site.schema_lag),
    site.error ? element("bdi", "", site.error) : [],
  ]);
}

function siteState(site) {
  if (!site.is_connected) return badge("bad", "Offline");
  if (site.is_failing) return badge("bad", "Failed");
  if (hasQuarantine(site)) return badge("warn", "Quarantine");
  return site.last_success ? badge("good", "OK") : badge("", "Waiting");
}

function tablesByKind({ tables, cluster, database }) {
  const ships = cluster && tables.some((one) => one.kind === "distributed");
  const columns = ships ? { ...TABLE_COLUMNS, "Unshipped rows": "number wrap" } : TABLE_COLUMNS;
  const bodies = KINDS.flatMap((kind) => {
    const rows = tables.filter((one) => one.kind === kind).map((one) => row(columns, tableCells(one, database)));
    const title = element("th", "", `${capitalized(kind)} `, muted(count(rows.length, "table")));
    Object.assign(title, { colSpan: Object.keys(columns).length, scope: "rowgroup" });
    return rows.length ? [element("tbody", "", element("tr", "", title), ...rows)] : [];
  });
  return table(columns, bodies);
}

function tableCells(one, defaultDatabase) {
  const prefix = `${one.database === defaultDatabase ? "" : `${one.database}.`}${one.schema}.`;
  const name = [muted(prefix === "public." ? "" : prefix), element("bdi", "", one.name)];
  if (one.rows === null) return [[...name, " ", badge("", "No SELECT privilege")], "", "", "", ""];
  const behind = Object.entries(one.unshipped).filter(([, rows]) => rows);
  const unshipped = behind.map(([node, rows]) => `${number(rows)} to node\u00a0${node}`).join(", ") || "0";
  const figures = [number(one.rows), bytes(one.memory_bytes + one.disk_bytes), number(one.conflicts)];
  if (one.storage === "disk") name.push(" ", badge("", "On disk"));
  for (const [node, rows] of Object.entries(one.quarantined)) {
    name.push(" ", badge("warn", `${count(rows, "row")} of node ${node} quarantined`));
  }
  if (one.moved_rows !== null) name.push(" ", badge("", `${count(one.moved_rows, "row")} moved`));
  return [name, ...figures, Object.keys(one.unshipped).length ? unshipped : ""];
}

const EXCHANGES = { scatter: "SCATTER to", gather: "GATHER from", evict: "EVICT received by" };
export const exchangeName = (one) => `${EXCHANGES[one.command]} node ${one.node_id}`;

function exchangeRow(one) {
  const state = one.last_success ? badge("good", "OK") : badge("", "Waiting");
  return row(EXCHANGE_COLUMNS, [
    element("bdi", "", one.schedule),
    exchangeName(one),
    one.is_failing ? badge("bad", "Failed") : state,
    duration(one.interval_s),
    one.last_success ? time(one.last_success) : "None yet",
    ...[one.rows, one.failures, one.conflicts].map(number),
  ]);
}
