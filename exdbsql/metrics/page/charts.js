// Line charts of the history that the node keeps.

import { element, latency, number, show } from "./elements.js";

const SPANS_S = [60, 120, 300];
const COLORS = 5;
const MAX_TICKS = 7;
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [124, 8, 104, 48, 2];
const PERCENTILES = { Median: 50, "95%": 95, "99%": 99 };
const COMPACT = new Intl.NumberFormat("en", { notation: "compact" });

const series = (name, values, figure = values.at(-1) ?? null) => ({ name, values, figure });

export function drawCharts({ history, cluster }) {
  const commits = [series("This node", history.commits_per_s)];
  if (cluster) commits.push(series("Other nodes", history.remote_commits_per_s));
  const lag = Object.entries(history.lag_entries).map(([node, values]) => series(`Node ${node}`, values));
  const durations = Object.entries(PERCENTILES).map(([name, percent]) =>
    series(name, history.latency_s[percent], history.overall_latency_s[percent]),
  );
  draw("commits", history.age_s, commits, linearAxis, number);
  draw("conflicts", history.age_s, [series("This node", history.conflicts_per_s)], linearAxis, number);
  draw("lag", history.age_s, lag, linearAxis, number);
  draw("latency", history.age_s, durations, logarithmicAxis, latency, "Whole period:");
}

// A null value interrupts its line. The legend shows the figure of each line.
function draw(id, ages, lines, axisFor, format, caption = "Now:") {
  const span = SPANS_S.find((one) => (ages[0] ?? 0) <= one) ?? SPANS_S.at(-1);
  const { ticks, label, fraction } = axisFor(lines.flatMap(({ values }) => values).filter(Boolean));
  const right = document.getElementById(id).clientWidth - RIGHT;
  const x = (age) => right - (age / span) * (right - LEFT);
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
  const legend = element("p", "legend muted", caption);
  lines.forEach(({ name, values, figure }, index) => {
    const color = `series-${index % COLORS}`;
    // "h0" draws a value without neighbours as a dot.
    const steps = values.map((value, at) =>
      value === null ? "" : `${at && values[at - 1] !== null ? "L" : "M"}${x(ages[at])},${y(value)}h0`,
    );
    chart.append(shape("path", { class: color, d: steps.join("") }));
    legend.append(element("span", color, `${name}: `, element("b", "", format(figure))));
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
  const powers = Array.from({ length: high - low + 1 }, (_, at) => Number(`1e${high - at}`));
  const ticks = powers.filter((_, at) => at % Math.ceil(powers.length / MAX_TICKS) === 0).reverse();
  const label = (value) => (value < 1 ? latency(value) : `${COMPACT.format(value)}\u00a0s`);
  return { ticks, label, fraction: (value) => (Math.log10(value) - low) / (high - low) };
}

function shape(tag, attributes, ...children) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}
