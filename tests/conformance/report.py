"""Compares the outcomes on two servers and groups the differences by cause."""

import re
from collections import Counter

from .suite import Outcome

TARGET = 0.98
NOT_RUN = Outcome("error", message="not run; see the log")


def compare(reference: dict[str, Outcome], actual: dict[str, Outcome]) -> dict[str, Outcome]:
    """Return the actual outcome of each test that passes on PostgreSQL. A test that did not run has its class's error."""
    return {
        test: actual.get(test) or actual.get(test.rpartition(".")[0], NOT_RUN)
        for test, outcome in reference.items()
        if outcome.status == "passed"
    }


def failures(outcomes: dict[str, Outcome]) -> list[str]:
    return [test for test, outcome in outcomes.items() if outcome.status != "passed"]


def meets_target(outcomes: dict[str, Outcome]) -> bool:
    internal_error = any(outcome.sqlstate == "XX000" for outcome in outcomes.values())
    return bool(outcomes) and not internal_error and 1 - len(failures(outcomes)) / len(outcomes) >= TARGET


def cause(outcome: Outcome) -> str:
    if outcome.status == "failed" and not outcome.sqlstate:
        return "assertion failed (possibly a wrong answer)"
    message = re.sub(r"\d+", "N", re.sub(r'"[^"]*"', '"..."', outcome.message))
    return f"{outcome.sqlstate} {message[:160]}".strip() or outcome.status


def render(outcomes: dict[str, Outcome]) -> str:
    """Return a Markdown report. The module of a test is the part of its name before the first dot."""
    failed = failures(outcomes)
    totals = Counter(test.partition(".")[0] for test in outcomes)
    missed = Counter(test.partition(".")[0] for test in failed)
    rows = [(module, total, total - missed[module]) for module, total in totals.items()]
    rows.append(("Total", len(outcomes), len(outcomes) - len(failed)))
    lines = ["| Module | Pass on PostgreSQL | Also pass on exdbsql | Share |", "|---|--:|--:|--:|"]
    lines += [f"| {name} | {total:,} | {passed:,} | {passed / max(total, 1):.1%} |" for name, total, passed in rows]
    for name, count in Counter(cause(outcomes[test]) for test in failed).most_common():
        lines += ["", f"{count} x {name}", *(f"- {test}" for test in failed if cause(outcomes[test]) == name)]
    return "\n".join(lines)
