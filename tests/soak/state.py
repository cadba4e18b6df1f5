"""What one run of the soak tests leaves to the next."""

import json
from dataclasses import dataclass, field
from pathlib import Path
from random import SystemRandom
from typing import Self


@dataclass
class Pass:
    """One pass of a kind through its list of tests."""

    number: int = 1
    seed: int = field(default_factory=lambda: SystemRandom().randrange(10**6, 10**9))
    total: int | None = None
    done: list[str] = field(default_factory=list)
    is_complete: bool = False


@dataclass
class LongTest:
    kind: str
    test: str
    had_s: float
    """The longest time that did not suffice."""


@dataclass
class State:
    passes: dict[str, Pass] = field(default_factory=dict)
    """By kind, in the order of their next turns."""
    long: list[LongTest] = field(default_factory=list)
    failures: list[tuple[str, str]] = field(default_factory=list)
    """The kind and the command of each failure that no summary has shown."""

    @classmethod
    def load(cls, path: Path) -> Self:
        if not path.exists():
            return cls()
        try:
            saved = json.loads(path.read_text(encoding="utf-8"))
            passes = {kind: Pass(**one) for kind, one in saved["passes"].items()}
            return cls(passes, [LongTest(**one) for one in saved["long"]], list(map(tuple, saved["failures"])))
        except (ValueError, TypeError, KeyError) as error:
            raise SystemExit(f"cannot read {path}: {error!r}. Delete it to start again.") from None

    def save(self, path: Path) -> None:
        draft = path.with_suffix(".new")
        draft.write_text(json.dumps(self, default=vars), encoding="utf-8")
        draft.replace(path)
