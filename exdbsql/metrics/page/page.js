// Polls the node's status and shows whether the node is ready.

import { drawCharts } from "./charts.js";
import { badge, capitalized, count, duration, notice, show, time } from "./elements.js";
import { backupHasFailed, exchangeName, hasQuarantine, showSections } from "./sections.js";
import { showNoStatements, showSlowStatements, showStatements } from "./statements.js";

const INTERVAL_MS = 1000;
const OVERDUE_MS = 2000;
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
let latest = null;
let areStatementsDue = true;

const request = (url) => fetch(url, { headers: HEADERS, signal: AbortSignal.timeout(TIMEOUT_MS) });

async function poll() {
  let status;
  const overdue = setTimeout(showNoAnswer, OVERDUE_MS);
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
    showNoAnswer();
  } finally {
    clearTimeout(overdue);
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
  latest = status;
  main.hidden = false;
  document.body.classList.remove("stale");
  const storage = status.durable ? "durable" : "in memory";
  const uptime = duration(Math.max(1, Math.round(status.taken_at - status.started_at)));
  show("name", name);
  show("about", `${capitalized(status.role)} · ${storage} · up ${uptime} · exdbsql ${status.version}`);
  show("updated", `Updated at ${time(status.taken_at)}`);
  showState(...overallState(status));
  show("notices", ...notices(status));
  showSections(status);
  showSlowStatements(status);
  drawCharts(status);
}

function overallState({ ready, why_not_ready, cluster }) {
  if (!ready) return ["bad", capitalized(why_not_ready)];
  if (cluster?.verdict.state === "unavailable") return ["bad", `Writes ${cluster.verdict.writes}`];
  return cluster?.verdict.state === "degraded" ? ["warn", "Degraded"] : ["good", "Ready"];
}

function* notices(status) {
  const { ready, why_not_ready, cluster, backup, archive, exchanges, sites, discarded_files, failed_tasks } = status;
  const { state, effect, cause, remedy } = cluster?.verdict ?? {};
  if (state === "unavailable") {
    yield notice("bad", effect, `${cause} ${remedy}`);
  } else {
    if (!ready) yield notice("bad", `This node is not ready: ${why_not_ready}.`, "");
    if (cause) yield notice("warn", cause, `${effect} ${remedy}`);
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

function showNoAnswer() {
  showFailure("Unreachable", "This node does not answer.", "Other nodes may be running. The page keeps trying.");
}

function showFailure(state, headline, advice) {
  document.body.classList.add("stale");
  showState("bad", state);
  const since = latest && time(latest.taken_at);
  show("about", latest ? `Last answer at ${since}` : "");
  show("notices", notice("bad", headline, latest ? `The figures are from ${since}, and out of date. ${advice}` : advice));
}

function showState(tone, text) {
  show("state", badge(tone, text));
  document.title = `${text} · ${name}`;
}

addEventListener("resize", () => latest && drawCharts(latest));
poll();
