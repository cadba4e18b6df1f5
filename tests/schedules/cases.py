"""Schedules, their traces, and the file that stores both. Steps are numbered from 1."""

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

STORED = Path(__file__).with_name("cases.jsonl")
UNFINISHED = "unfinished"
KINDS = {
    "order": "exdbsql locks before it computes values or looks up a name. PostgreSQL does that first.",
    "victim": "Another transaction of a deadlock fails.",
    "waiting": "Other steps wait, and all results are equal.",
}
"""The accepted kinds of difference."""


@dataclass
class Trace:
    results: list[str]
    """For each step, its command tag and rows, or ERROR and the SQLSTATE."""
    waits: dict[int, int]
    """Maps each step that blocks to the step that ends its wait, or to 0 if none does."""
    check: list[str]
    sent: list[int] = field(default_factory=list, compare=False)
    """The steps in the order in which they were sent."""
    messages: dict[int, str] = field(default_factory=dict, compare=False)
    """The error messages of the steps."""

    def outcomes(self) -> tuple[list[str], list[str]]:
        return self.results, self.check

    def describe(self, step: int) -> str:
        if step not in self.waits:
            return self.results[step - 1]
        return f"waits for step {self.waits[step] or '-'}, {self.results[step - 1]}"


@dataclass
class Case:
    name: str
    setup: list[str]
    steps: list[tuple[int, str]]
    """The connection and the statement of each step."""
    check: list[str]
    timeouts: list[int] = field(default_factory=list)
    """Steps whose wait ends with a timeout. The runner sends nothing else until then."""
    postgresql: Trace | None = None
    difference: dict[str, Any] | None = None
    """How exdbsql's trace differs from PostgreSQL's.

    `kind` is a key of KINDS and `reason` explains the case. `results` replaces the results of single steps. `waits` and
    `check` replace these fields of the trace. `targets` limits the difference to "standalone" or "cluster".
    """

    def expected(self, target: str) -> Trace:
        """The trace that a target must produce."""
        trace, difference = self.postgresql, self.difference
        assert trace is not None, f"{self.name} has no trace of PostgreSQL"
        if difference is None or target not in difference.get("targets", ("standalone", "cluster")):
            return trace
        replaced = _by_step(difference.get("results", {}))
        expected = Trace(
            [replaced.get(step, result) for step, result in enumerate(trace.results, 1)],
            _by_step(difference.get("waits", trace.waits)),
            difference.get("check", trace.check),
        )
        _validate(self.name, difference, trace, expected)
        return expected

    def accept(self, actual: Trace, kind: str, reason: str) -> None:
        """Store the difference between `actual` and PostgreSQL's trace."""
        trace = self.postgresql
        assert trace is not None
        difference: dict[str, Any] = {"kind": kind, "reason": reason}
        pairs = enumerate(zip(trace.results, actual.results, strict=True), 1)
        if results := {step: ours for step, (theirs, ours) in pairs if ours != theirs}:
            difference["results"] = results
        if actual.waits != trace.waits:
            difference["waits"] = actual.waits
        if actual.check != trace.check:
            difference["check"] = actual.check
        _validate(self.name, difference, trace, actual)
        self.difference = difference

    def to_json(self) -> str:
        record = {name: value for name, value in vars(self).items() if value or name in ("setup", "check")}
        if trace := self.postgresql:
            record["postgresql"] = {"results": trace.results, "waits": trace.waits, "check": trace.check}
        return json.dumps(record)


def _by_step(mapping: dict[Any, Any]) -> dict[int, Any]:
    return {int(step): value for step, value in mapping.items()}


def _validate(name: str, difference: dict[str, Any], theirs: Trace, ours: Trace) -> None:
    kind = difference.get("kind")
    if kind not in KINDS or not difference.get("reason"):
        raise ValueError(f"{name}: a difference needs a reason and one of the kinds {', '.join(KINDS)}")
    if ours == theirs:
        raise ValueError(f"{name}: the difference changes nothing")
    if kind == "waiting" and ours.outcomes() != theirs.outcomes():
        raise ValueError(f"{name}: a difference in waiting must not change a result")
    if kind == "victim" and not all("ERROR 40P01" in trace.results for trace in (ours, theirs)):
        raise ValueError(f"{name}: another victim needs a deadlock on both servers")
    if forbidden(ours):
        raise ValueError(f"{name}: 40001, XX000 and unfinished steps are never accepted")


def forbidden(trace: Trace) -> list[int]:
    """The steps with a result that no READ COMMITTED schedule may have."""
    results = ("ERROR 40001", "ERROR XX000", "ERROR None", UNFINISHED)
    return [step for step, result in enumerate(trace.results, 1) if result in results]


def without_forbidden(trace: Trace) -> Trace:
    """A trace to display beside `trace`, so that its forbidden results are marked."""
    steps = forbidden(trace)
    results = ["another result" if step in steps else result for step, result in enumerate(trace.results, 1)]
    return Trace(results, trace.waits, trace.check)


def read(path: Path = STORED) -> list[Case]:
    cases = []
    for line in filter(str.strip, path.read_text(encoding="utf-8").splitlines()):
        record = {"setup": [], "check": []} | json.loads(line)
        if trace := record.get("postgresql"):
            record["postgresql"] = Trace(trace["results"], _by_step(trace["waits"]), trace["check"])
        cases.append(Case(**record | {"steps": [tuple(step) for step in record["steps"]]}))
    return cases


def write(cases: Iterable[Case], path: Path = STORED) -> None:
    path.write_text("".join(case.to_json() + "\n" for case in cases), encoding="utf-8")


def side_by_side(case: Case, expected: Trace, actual: Trace, target: str) -> str:
    """A table of both traces. `!` marks a different result, and `~` a step that differs only in waiting."""
    rows = [("", "", "expected", target)]
    for step, (connection, sql) in enumerate(case.steps, 1):
        theirs, ours = expected.describe(step), actual.describe(step)
        mark = "!" if expected.results[step - 1] != actual.results[step - 1] else "~" if theirs != ours else ""
        if mark and step in actual.messages:
            ours += f" ({actual.messages[step]})"
        rows.append((mark, f"{step:>2} c{connection}: {sql}", theirs, ours))
    for sql, theirs, ours in zip(case.check, expected.check, actual.check, strict=True):
        rows.append(("!" if theirs != ours else "", f"check: {sql}", theirs, ours))
    first, second = (min(max(len(row[column]) for row in rows), limit) for column, limit in ((1, 80), (2, 45)))
    lines = [f"{mark:1} {sql:{first}} | {theirs:{second}} | {ours}" for mark, sql, theirs, ours in rows]
    return "\n".join([f"{case.name} on {target}", *(f"  setup: {sql}" for sql in case.setup), *lines])
