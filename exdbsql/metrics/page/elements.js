// Builds elements and formats values. Strings always become text nodes, never markup.

// These characters are invisible, or reorder the text around them. The page shows their code points instead.
const CONTROLS = /(?![\t\n\r])[\p{Control}\p{Bidi_Control}]/gu;
const codePoint = (character) => `<U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}>`;

export function element(tag, className, ...children) {
  const node = document.createElement(tag);
  if (className) node.className = className;
  node.append(...children.map((child) => (typeof child === "string" ? child.replace(CONTROLS, codePoint) : child)));
  return node;
}

export const badge = (tone, text) => element("span", `badge ${tone}`, text);
export const muted = (text) => element("span", "muted", text);
export const notice = (tone, title, detail) => element("p", `notice ${tone}`, element("strong", "", title), ` ${detail}`);

// Sets the content of an element. Unchanged nodes stay, so selections and scroll positions survive.
export function show(id, ...children) {
  patch(document.getElementById(id), element("div", "", ...children));
}

function patch(parent, wanted) {
  const before = [...parent.childNodes];
  const after = [...wanted.childNodes];
  after.forEach((node, at) => {
    const old = before[at];
    if (!old) parent.append(node);
    else if (!old.cloneNode().isEqualNode(node.cloneNode())) old.replaceWith(node);
    else if (!old.isEqualNode(node)) patch(old, node);
  });
  before.slice(after.length).forEach((node) => node.remove());
}

export const UNKNOWN = "–";
const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const THREE_DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

export const number = (value) => (value === null ? UNKNOWN : NUMBER.format(value));
export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

function scaled(value, units, format = (amount) => number(amount < 10 ? amount : Math.round(amount))) {
  if (value === null) return UNKNOWN;
  const [unit, size] = Object.entries(units).findLast(([, size], at) => at === 0 || value >= size);
  return `${format(value / size)}\u00a0${unit}`;
}

export const bytes = (value) => scaled(value, { B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30 });
export const duration = (seconds) => scaled(seconds, { ms: 0.001, s: 1, min: 60, h: 3600, d: 86400 });
// Rounding must add little to the error of a percentile.
export const latency = (seconds) => scaled(seconds, { µs: 1e-6, ms: 0.001, s: 1, min: 60, h: 3600, d: 86400 }, THREE_DIGITS.format);

export function time(seconds) {
  const date = new Date(seconds * 1000);
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString() : date.toLocaleString();
}
