"""Reduces a failing program to the steps that matter."""

import re
import time


def shrink(steps, fails, seconds):
    """Return a subsequence of `steps` for which `fails` holds. With enough time, no single step can be removed."""
    deadline = time.monotonic() + seconds

    def attempt(candidate):
        nonlocal steps
        if len(candidate) < len(steps) and time.monotonic() < deadline and fails(candidate):
            steps = candidate

    # Removing an object with all its uses rarely breaks the other steps.
    attempt(_related(steps))
    for pattern in ("^SELECT", r"^\\", "^(UPDATE|DELETE|MERGE|WITH)", "^(BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE)"):
        attempt([step for step in steps[:-1] if not re.search(pattern, step)] + steps[-1:])
    size = len(steps)
    while True:
        size, before = max(1, min(size, len(steps)) // 2), len(steps)
        for start in reversed(range(0, before, size)):
            attempt(steps[:start] + steps[start + size :])
        if size == 1 and len(steps) == before:
            return steps


def _related(steps):
    """Omit the steps that name only relations without a connection to the last named ones."""
    names = [set(re.findall(r"\b[tv]\d+\b", step)) for step in steps]
    needed = set()
    for step, named in zip(reversed(steps), reversed(names), strict=True):
        if not needed or (named & needed and step.startswith(("CREATE", "ALTER"))):
            needed |= named
    return [step for step, named in zip(steps, names, strict=True) if not named or named & needed]
