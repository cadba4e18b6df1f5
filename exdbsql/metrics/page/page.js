// Polls the node's status and shows whether the node is ready.

import { drawCharts, record, recordGap } from "./charts.js";
import { badge, capitalized, count, duration, notice, show, time } from "./elements.js";
import { backupHasFailed, exchangeName, hasQuarantine, showSections } from "./sections.js";
import { showNoStatements, showSlowStatements, showStatements } from "./statements.js";

const INTERVAL_MS = 1000;
const TIMEOUT_MS = 5000;
// Frequent failures would also block the role's SQL logins. A restarted node may refuse a role until it has joined.
const REFUSED_INTERVAL_MS = 30000;
const HEADERS = { "X-Requested-With": "fetch" };
const REFUSALS = [401, 403, 429];
// fetch rejects a relative URL if the page's own URL contains a password.
const STATUS_URL = new URL("status.json", location.origin + location.pathname);
const STATEMENTS_URL = new URL("statements.json", STATUS_URL);
const STATEMENTS_INTERVAL_MS = 2000;

const main = document.querySelector("main");
let name = "exdbsql";
let takenAt = null;
let areStatementsDue = true;

const request = (url) => fetch(url, { headers: HEADERS, signal: AbortSignal.timeout(TIMEOUT_MS) });

async function poll() {
  let status;
  try {
    const response = await request(STATUS_URL);
    if (REFUSALS.includes(response.status)) {
      const [reason] = (await response.text()).split("\n");
      showFailure("Access denied", `${capitalized(reason)}.`, "Reload the page to log in again.");
      setTimeout(poll, REFUSED_INTERVAL_MS);
      return;
    }
    if (response.ok) status = await response.json();
    else showFailure("Unreachable", `The response has HTTP status ${response.status}.`, "The page keeps trying.");
  } catch {
    showFailure("Unreachable", "This node does not answer.", "Other nodes may be running. The page keeps trying.");
  }
  setTimeout(poll, INTERVAL_MS);
  if (status) showStatus(status);
  if (status && areStatementsDue && !document.hidden) pollStatements();
}

// This request can wait for other nodes, and costs each of them work. The status does not wait for it.
async function pollStatements() {
  areStatementsDue = false;
  const report = await request(STATEMENTS_URL).then((response) => (response.ok ? response.json() : null)).catch(() => null);
  setTimeout(() => (areStatementsDue = true), STATEMENTS_INTERVAL_MS - INTERVAL_MS);
  if (report) showStatements(report);
  else showNoStatements();
}

function showStatus(status) {
  name = status.cluster ? `${status.database} · node ${status.cluster.node_id}` : status.database;
  takenAt = status.taken_at;
  main.hidden = false;
  main.classList.remove("stale");
  const storage = status.durable ? "durable" : "in memory";
  const uptime = duration(Math.max(1, Math.round(takenAt - status.started_at)));
  show("name", name);
  show("about", `${capitalized(status.role)} · ${storage} · up ${uptime} · exdbsql ${status.version}`);
  show("updated", `Updated at ${time(takenAt)}`);
  showState(status.ready ? "good" : "bad", capitalized(status.why_not_ready || "ready"));
  show("notices", ...notices(status));
  showSections(status);
  showSlowStatements(status);
  record(status);
  drawCharts();
}

function* notices(status) {
  const { ready, why_not_ready, cluster, backup, archive, exchanges, sites, discarded_files, failed_tasks } = status;
  const offline = cluster?.members.filter((member) => member.state === "offline") ?? [];
  if (!ready) {
    const detail = cluster?.waits_for ? `It waits for ${cluster.waits_for}.` : "";
    yield notice("bad", `This node is not ready: ${why_not_ready}.`, detail);
  } else if (offline.length) {
    const ids = offline.map((member) => member.node_id).join(", ");
    const subject = offline.length === 1 ? `Node ${ids} is` : `Nodes ${ids} are`;
    yield notice("warn", `${subject} offline.`, "The cluster has a quorum and accepts writes.");
  }
  for (const warning of status.warnings ?? []) {
    const [headline, ...rest] = warning.split(/(?<=\.) /);
    yield notice("warn", headline, rest.join(" "));
  }
  if (discarded_files?.length) {
    yield notice("warn", "This node has discarded rows.", `Check and remove ${discarded_files.join(", ")} in its state_dir.`);
  }
  for (const { name, failures, last_error } of failed_tasks ?? []) {
    yield notice("warn", `Background task ${name} has failed.`, `Failure ${failures}: ${last_error ?? "see the log"}`);
  }
  if (backupHasFailed(backup)) {
    yield notice("warn", `The backup at ${time(backup.last_failure)} failed.`, capitalized(backup.last_error ?? ""));
  }
  if (archive?.is_failing) yield notice("warn", "Archiving fails.", archive.last_error ?? "");
  const failing = sites.filter(({ is_failing }) => is_failing).length;
  if (failing) yield notice("warn", `Exchanges fail for ${count(failing, "site")}.`, "See the list of sites.");
  const held = sites.filter(hasQuarantine).length;
  if (held) yield notice("warn", `Rows of ${count(held, "site")} are quarantined.`, "TABLE exdb_quarantine shows why.");
  for (const one of exchanges.filter(({ is_failing }) => is_failing)) {
    yield notice("warn", `${exchangeName(one)} failed (${one.schedule}).`, capitalized(one.last_error ?? ""));
  }
}

function showFailure(state, headline, advice) {
  main.classList.add("stale");
  recordGap();
  showState("bad", state);
  show("about", takenAt ? `Last answer at ${time(takenAt)}` : "");
  show("notices", notice("bad", headline, takenAt ? `The figures below are out of date. ${advice}` : advice));
}

function showState(tone, text) {
  show("state", badge(tone, text));
  document.title = `${text} · ${name}`;
}

addEventListener("resize", drawCharts);
poll();
