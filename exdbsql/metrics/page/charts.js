// Line charts of the samples that the page has collected since it was opened.

import { element, number, show } from "./elements.js";

const SPANS_S = [60, 120, 300];
const COLORS = 5;
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [124, 8, 104, 38, 2];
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

  samples = samples.filter((sample) => sample.at < at && sample.at >= at - SPANS_S.at(-1));
  if (!isContinuous) samples.push({ at });
  samples.push({ at, commits, conflicts, lag });
  previous = status;
}

export function recordGap() {
  previous = null;
}

export function drawCharts() {
  if (samples.length) ["commits", "conflicts", "lag"].forEach(draw);
}

function draw(id) {
  const newest = samples.at(-1);
  const span = SPANS_S.find((one) => newest.at - samples[0].at <= one) ?? SPANS_S.at(-1);
  const top = axisMaximum(Math.max(...samples.flatMap((sample) => Object.values(sample[id] ?? {})), 2));
  const right = document.getElementById(id).clientWidth - RIGHT;
  const x = (at) => right - ((newest.at - at) / span) * (right - LEFT);
  const y = (value) => BOTTOM - (value / top) * (BOTTOM - TOP);

  const chart = shape("svg", { height: HEIGHT, "aria-hidden": true });
  for (const value of [0, top / 2, top]) {
    chart.append(
      shape("line", { x1: LEFT, x2: right, y1: y(value), y2: y(value) }),
      shape("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, COMPACT.format(value)),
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
    const steps = values.map((value, at) =>
      value === null ? "" : `${at && values[at - 1] !== null ? "L" : "M"}${x(samples[at].at)},${y(value)}`,
    );
    chart.append(shape("path", { class: color, d: steps.join("") }));
    legend.append(element("span", color, `${name}: `, element("b", "", number(current))));
  });
  show(id, chart, legend);
}

function axisMaximum(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 4, 6, 8, 10].find((factor) => power * factor >= value);
}

function shape(tag, attributes, ...children) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}
