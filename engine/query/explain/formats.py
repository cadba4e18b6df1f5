"""Prints a described plan as text, JSON, YAML or XML, in PostgreSQL's layouts."""

from __future__ import annotations

import json
import re
from html import escape
from typing import Any, Final

from exdbsql.engine.query.explain.nodes import PlanNode, Properties
from exdbsql.engine.query.parser.explain_options import ExplainOptions
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.threads.recursion import recursive

_ESTIMATES: Final = ("Startup Cost", "Total Cost", "Plan Rows", "Plan Width")
_NOT_IN_TAG: Final = re.compile(r"[^A-Za-z0-9_.-]")


def formatted(root: PlanNode, summary: Properties, options: ExplainOptions) -> list[str]:
    """The result rows of EXPLAIN. `summary` follows the plan."""
    if options.format == "text":
        return [*map(without_prefixes, _text(root, options)), *summary_lines(summary)]
    query = {"Plan": _properties(root, options), **summary}
    if options.format == "json":
        if "Execution Time" in summary:  # Existing programs read this spelling.
            query["Execution time"] = _as_text(summary["Execution Time"])
        return [json.dumps([query], indent=2, ensure_ascii=False)]
    if options.format == "yaml":
        return ["\n".join(_yaml([query]))]
    lines = '<explain xmlns="http://www.postgresql.org/2009/explain">', *_indented(_xml("Query", query)), "</explain>"
    return ["\n".join(lines)]


def summary_lines(summary: Properties) -> list[str]:
    """The text after the plan. The last line has the spelling that existing programs read."""
    return [line.replace("Execution Time:", "Execution time:") for line in _lines(summary)]


def _lines(properties: Properties) -> list[str]:
    return [f"{name}: {text}" for name, value in properties.items() if (text := _as_text(value))]


def _as_text(value: Any) -> str:
    match value:
        case list():
            return ", ".join(value)
        case dict():
            return ", ".join(f"{name} = '{setting}'" for name, setting in value.items())
        case float():
            return f"{value:.3f} ms"
    return str(value)


def _indented(lines: list[str], first: str = "  ") -> list[str]:
    return [(" " * len(first) if at else first) + line for at, line in enumerate(lines)]


@recursive
def _text(node: PlanNode, options: ExplainOptions) -> list[str]:
    head = node.label
    if options.costs:
        head += "  (cost={:.2f}..{:.2f} rows={} width={})".format(*node.estimates)
    if node.actuals is not None:
        rows, time_ms = node.actuals
        time = "" if time_ms is None else f"time={time_ms:.3f}..{time_ms:.3f} "
        head += f" (actual {time}rows={rows} loops=1)"
    lines = _lines({"Output": node.output if options.verbose else [], **node.details})
    for child in node.children:
        below = _indented(_text(child, options), "->  ")
        lines += [child.subplan_name, *_indented(below)] if child.subplan_name else below
    return [head, *_indented(lines)]


@recursive
def _properties(node: PlanNode, options: ExplainOptions) -> Properties:
    found: Properties = {"Node Type": node.label, "Parent Relationship": node.relationship}
    found |= {"Subplan Name": node.subplan_name, "Parallel Aware": False, **node.identity}
    if options.costs:
        found |= zip(_ESTIMATES, node.estimates, strict=True)
    if node.actuals is not None:
        rows, time_ms = node.actuals
        found |= {"Actual Startup Time": time_ms, "Actual Total Time": time_ms, "Actual Rows": rows, "Actual Loops": 1}
    if options.verbose:
        found |= {"Schema": node.schema, "Output": node.output}
    found |= node.details
    if options.format == "json":  # Existing programs read these keys.
        found |= {child.subplan_name: True for child in node.children if child.subplan_name}
    found["Plans"] = [_properties(child, options) for child in node.children]
    return {name: _with_visible_names(value) for name, value in found.items() if value not in ("", [], None)}


def _with_visible_names(value: Any) -> Any:
    if isinstance(value, list):
        return list(map(_with_visible_names, value))
    return without_prefixes(value) if isinstance(value, str) else value


@recursive
def _yaml(value: Any) -> list[str]:
    if isinstance(value, list):
        return [line for item in value for line in _indented(_yaml(item), "- ")]
    if not isinstance(value, dict):
        return [json.dumps(value, ensure_ascii=False)]
    lines = []
    for name, item in value.items():
        below = _yaml(item)
        lines += [f"{name}: ", *_indented(below)] if isinstance(item, (list, dict)) else [f"{name}: {below[0]}"]
    return lines


@recursive
def _xml(name: str, value: Any) -> list[str]:
    tag = _NOT_IN_TAG.sub("-", name)
    if isinstance(value, dict):
        items = list(value.items())
    elif isinstance(value, list):
        items = [("Plan" if name == "Plans" else "Item", item) for item in value]
    else:
        return [f"<{tag}>{escape(value, quote=False) if isinstance(value, str) else json.dumps(value)}</{tag}>"]
    return [f"<{tag}>", *_indented([line for item in items for line in _xml(*item)]), f"</{tag}>"]
