"""The status that any node reports for a commit ID is true and stays true, under all faults (R4)."""

from collections.abc import Iterator

import pytest

from exdbsim import broken
from exdbsim.checks import Violation
from exdbsim.naming_world import NamingWorld
from exdbsim.world import Breaker
from exdbsql.replication.commit_ids import CommitRegistry, refusal

BLOCKS, SEEDS_PER_BLOCK = 2, 20
SPAN = 60
"""Seeds within which a broken rule is found."""


@pytest.mark.timeout(300)
@pytest.mark.parametrize("block", range(BLOCKS))
def test_names_hold(block: int) -> None:
    asked = {"committed": 0, "void": 0, "unknown": 0}
    for seed in range(block * SEEDS_PER_BLOCK, (block + 1) * SEEDS_PER_BLOCK):
        world = NamingWorld(seed)
        try:
            world.run()
        except Exception as error:
            raise AssertionError(f"seed {seed}: {error}") from error
        for status, count in world.asked.items():
            asked[status] += count
    assert min(asked.values()) > 50, f"too few to mean anything: {asked}"


def first_violation(says: str, breaker: Breaker | None = None, first: int = 0) -> int | None:
    """The first seed, from `first` on, that breaks something in a way that has these words."""
    for seed in range(first, first + SPAN):
        try:
            NamingWorld(seed, breaker).run()
        except Violation as violation:
            if says in str(violation):
                return seed
        except AssertionError:
            continue
    return None


def test_names_under_another_incarnation_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exdbsql.replication.commit_ids.refusal", lambda token, incarnation: None)
    assert first_violation("under an incarnation that did not give it", first=15) is not None


def test_names_that_snapshots_lose_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    after = CommitRegistry.after

    def forgetful(self: CommitRegistry, chunks: Iterator[bytes]) -> CommitRegistry:
        after(self, chunks)
        return CommitRegistry()

    monkeypatch.setattr(CommitRegistry, "after", forgetful)
    assert first_violation("is void, the log says otherwise") is not None


def test_sessions_that_are_forgotten_in_silence_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    keep = CommitRegistry._keep

    def forgetful(self: CommitRegistry, session: bytes, request_id: int, position: int) -> None:
        keep(self, session, request_id, position)
        self._forgotten = 0

    monkeypatch.setattr(CommitRegistry, "_keep", forgetful)
    assert first_violation("is void, the log says otherwise") is not None


def test_names_said_to_be_void_before_their_incarnation_is_over_are_found() -> None:
    assert first_violation("was said to be void, and took effect", broken.calls_void_what_has_not_come_yet) is not None


def test_closed_names_that_take_effect_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(CommitRegistry, "refusal", lambda self, token, incarnation: refusal(token, incarnation))
    assert first_violation("was said to be void, and took effect") is not None


def test_closed_names_that_snapshots_lose_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    after = CommitRegistry.after

    def forgetful(self: CommitRegistry, chunks: Iterator[bytes]) -> CommitRegistry:
        made = after(self, chunks)
        made._closed.clear()
        return made

    monkeypatch.setattr(CommitRegistry, "after", forgetful)
    assert first_violation("was said to be void, and took effect") is not None
