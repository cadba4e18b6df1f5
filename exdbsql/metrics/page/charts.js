// Line charts of the samples that the page has collected since it was opened.

import { element, latency, number, show } from "./elements.js";

const SPANS_S = [60, 120, 300];
const COLORS = 5;
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [124, 8, 104, 48, 2];
const PERCENTILES = { Median: 0.5, "95%": 0.95, "99%": 0.99 };
const COMPACT = new Intl.NumberFormat("en", { notation: "compact" });

// Each sample maps a chart's id to its values by series name. A missing value interrupts the line.
let samples = [];
let previous = null;

export function record(status) {
  const at = status.taken_at;
  const isContinuous = previous?.started_at === status.started_at && at > previous.taken_at;
  const rate = (counter) =>
    isContinuous ? Math.max(0, counter(status) - counter(previous)) / (at - previous.taken_at) : null;
  const commits = { "This node": rate((one) => one.counters.commits) };
  if (status.cluster) commits["Other nodes"] = rate((one) => one.cluster.remote_commits);
  const conflicts = { "This node": rate((one) => one.counters.conflicts) };
  const members = status.cluster?.members ?? [];
  const lag = Object.fromEntries(members.map((member) => [`Node ${member.node_id}`, member.lag_entries]));
  const durations = percentiles(status.statement_durations, isContinuous ? previous.statement_durations : null);

  samples = samples.filter((sample) => sample.at < at && sample.at >= at - SPANS_S.at(-1));
  if (!isContinuous) samples.push({ at });
  samples.push({ at, commits, conflicts, lag, latency: durations });
  previous = status;
}

// Estimates from the statements between two histograms, by linear interpolation within a bucket as in Prometheus.
function percentiles(now, before) {
  const counts = before ? now.counts.map((count, at) => count - before.counts[at]) : [0];
  const estimate = (rank) => {
    const at = counts.findIndex((count) => count >= rank);
    const [low, below] = [now.bounds_s[at - 1] ?? 0, counts[at - 1] ?? 0];
    return low + (((now.bounds_s[at] ?? low) - low) * (rank - below)) / (counts[at] - below);
  };
  const total = counts.at(-1);
  return Object.fromEntries(Object.entries(PERCENTILES).map(([name, part]) => [name, total ? estimate(part * total) : null]));
}

export function recordGap() {
  previous = null;
}

export function drawCharts() {
  if (!samples.length) return;
  for (const id of ["commits", "conflicts", "lag"]) draw(id, linearAxis, number);
  draw("latency", logarithmicAxis, latency);
}

function draw(id, axisFor, format) {
  const newest = samples.at(-1);
  const span = SPANS_S.find((one) => newest.at - samples[0].at <= one) ?? SPANS_S.at(-1);
  const { ticks, label, fraction } = axisFor(samples.flatMap((sample) => Object.values(sample[id] ?? {})).filter(Boolean));
  const right = document.getElementById(id).clientWidth - RIGHT;
  const x = (at) => right - ((newest.at - at) / span) * (right - LEFT);
  const y = (value) => BOTTOM - fraction(value) * (BOTTOM - TOP);

  const chart = shape("svg", { height: HEIGHT, "aria-hidden": true });
  for (const value of ticks) {
    chart.append(
      shape("line", { x1: LEFT, x2: right, y1: y(value), y2: y(value) }),
      shape("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, label(value)),
    );
  }
  chart.append(
    shape("text", { x: LEFT, y: HEIGHT - 4 }, `${span / 60} min ago`),
    shape("text", { x: right, y: HEIGHT - 4, "text-anchor": "end" }, "now"),
  );
  const legend = element("p", "legend muted");
  Object.entries(newest[id]).forEach(([name, current], index) => {
    const color = `series-${index % COLORS}`;
    const values = samples.map((sample) => sample[id]?.[name] ?? null);
    // "h0" draws a value without neighbours as a dot.
    const steps = values.map((value, at) =>
      value === null ? "" : `${at && values[at - 1] !== null ? "L" : "M"}${x(samples[at].at)},${y(value)}h0`,
    );
    chart.append(shape("path", { class: color, d: steps.join("") }));
    legend.append(element("span", color, `${name}: `, element("b", "", format(current))));
  });
  show(id, chart, legend);
}

function linearAxis(values) {
  const largest = Math.max(...values, 2);
  const power = 10 ** Math.floor(Math.log10(largest));
  const top = power * [1, 2, 4, 6, 8, 10].find((factor) => power * factor >= largest);
  return { ticks: [0, top / 2, top], label: COMPACT.format, fraction: (value) => value / top };
}

// Durations differ by orders of magnitude. On a linear axis, one slow statement would flatten all others.
function logarithmicAxis(seconds) {
  const low = Math.floor(Math.log10(Math.min(...seconds, 0.001)));
  const high = Math.ceil(Math.log10(Math.max(...seconds, 0.01)));
  const ticks = Array.from({ length: high - low + 1 }, (_, at) => Number(`1e${low + at}`));
  return { ticks, label: latency, fraction: (value) => (Math.log10(value) - low) / (high - low) };
}

function shape(tag, attributes, ...children) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}
