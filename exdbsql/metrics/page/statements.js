// Renders the blocked sessions and the running, the costliest and the slow statements.

import { badge, capitalized, count, element, latency, muted, notice, show, time } from "./elements.js";

const LISTED = 3;
const LOCKS = { tuple: "row lock", relation: "table lock" };

export function showStatements({ scope, omitted_nodes, sessions, unlisted_sessions, hidden_sessions, costliest }) {
  const waiters = new Map(sessions.map(({ pid }) => [pid, sessions.filter((one) => one.blocked_by.includes(pid))]));
  const isInvolved = (one) => one.waits_for_lock || waiters.get(one.pid).length > 0;
  const involved = sessions.filter(isInvolved);
  document.getElementById("locks").hidden = !involved.length;
  show("blocked", ...queues(involved, waiters));

  const running = sessions.filter((one) => !isInvolved(one)).map((one) => session(one, []));
  const remarks = [
    running.length || unlisted_sessions ? "" : `No ${involved.length ? "other " : ""}statement is running.`,
    unlisted_sessions ? `The page omits ${count(unlisted_sessions, "more session")}.` : "",
    hidden_sessions ? `This role may not see the statements of ${count(hidden_sessions, "session")}.` : "",
  ];
  show("running", ...running, element("p", "muted", remarks.join(" ").trim()));
  for (const id of ["scope", "locks-scope"]) show(id, scope === "cluster" ? "on all voters" : "on this node");
  const omitted = Object.entries(omitted_nodes).map(([node, reason]) =>
    notice("warn", `The sessions of node ${node} are missing.`, `${capitalized(reason)}.`),
  );
  show("omitted", ...omitted);
  show("costliest", ...(costliest.length ? costliest.map(costlyStatement) : [muted("No statement has been counted.")]));
}

export function showNoStatements() {
  document.getElementById("locks").hidden = true;
  show("omitted", notice("warn", "The node did not report its statements.", "The page keeps trying."));
  show("running");
  show("costliest");
}

export function showSlowStatements({ slow_statements }) {
  const slow = slow_statements.map(slowStatement);
  show("slow", ...(slow.length ? slow : [muted("No statement has been slow since the node started.")]));
}

// Lists each session that waits for nobody, followed by all that wait for it. A deadlock begins with any of its members.
function* queues(sessions, waiters) {
  const isHead = (one) => !one.blocked_by.some((pid) => waiters.has(pid));
  const listed = new Set();
  for (const head of [...sessions.filter(isHead), ...sessions]) {
    const queue = new Set([head]);
    for (const one of queue) {
      if (listed.has(one)) continue;
      listed.add(one);
      yield session(one, waiters.get(one.pid), one === head ? "" : "waiter");
      for (const waiter of waiters.get(one.pid)) queue.add(waiter);
    }
  }
}

function pids(all) {
  const rest = all.length > LISTED ? ` and ${all.length - LISTED} more` : "";
  return all.slice(0, LISTED).join(", ") + rest;
}

function session(one, waiters, className) {
  const title = `pid\u00a0${one.pid}${one.node_id === null ? "" : ` on node\u00a0${one.node_id}`}`;
  const badges = [
    one.waits_for_lock && badge("warn", `Waits for ${pids(one.blocked_by) || "a lock"}`),
    waiters.length && badge("bad", `Blocks ${pids(waiters.map(({ pid }) => pid))}`),
  ];
  const details = [
    ...one.awaits.slice(0, LISTED).map(awaitedLock),
    one.state && one.state + (one.state_s === null ? "" : ` for ${latency(one.state_s)}`),
    one.transaction_s > one.state_s && `transaction ${latency(one.transaction_s)}`,
    origin(one),
    one.application && element("bdi", "", one.application),
  ];
  const article = statement([element("b", "", title), ...badges], details, one.query, className);
  if (waiters.length) {
    const label = `${one.state === "active" ? "Current" : "Last"} statement. An earlier one may have taken the lock.`;
    article.lastChild.before(element("p", "muted", label));
  }
  return article;
}

function awaitedLock({ type, table }) {
  const kind = LOCKS[type] ?? `${type} lock`;
  return table === null ? kind : [`${kind} on `, element("bdi", "locked", table)];
}

function costlyStatement(one) {
  const [total, mean, longest] = [one.total_exec_time, one.mean_exec_time, one.max_exec_time].map((ms) => latency(ms / 1000));
  const details = [count(one.calls, "call"), `mean ${mean}`, `max ${longest}`, count(one.rows, "row"), origin(one)];
  return statement([element("b", "", total)], details, one.query);
}

function slowStatement(one) {
  const details = [`at ${time(one.finished_at)}`, origin(one), `pid\u00a0${one.pid}`];
  return statement([element("b", "", latency(one.duration_ms / 1000))], details, one.query);
}

const origin = ({ user, database }) => [element("bdi", "", user ?? "unknown role"), " in ", element("bdi", "", database)];
const joined = (parts, separator) => parts.filter(Boolean).flatMap((part) => [separator, part].flat()).slice(1);

function statement(titles, details, query, className = "") {
  const heading = element("p", "", ...joined([...titles, element("span", "muted", ...joined(details, " · "))], " "));
  return element("article", className, heading, element("pre", "", query));
}
