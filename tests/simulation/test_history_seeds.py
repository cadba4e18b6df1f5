"""Seeds for the history of commits (`exdbsim.histories`), and planted bugs that they find."""

from unittest.mock import patch

import pytest

from exdbsim.runs import counts_of, first_broken
from exdbsql.engine.history import copies
from exdbsql.engine.history.recorder import History
from exdbsql.engine.history.segments import SegmentFiles
from exdbsql.engine.log.redo import Redo

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
_answer, _skip_to, _append = copies.answer, History.skip_to, SegmentFiles.append


def without_sync(files, *arguments):
    with patch.object(files, "sync"):
        _append(files, *arguments)


def overstating(history, applied, request):
    found = _answer(history, applied, request)
    return [*found[:3], found[3] + 99] if found and request[0] == "find" else found


def hiding_the_gap(self, index):
    _skip_to(self, min(index, self.place.position.entry))


BUGS = {
    "written before the log": (Redo, "sync", lambda _: None, "ended the run", 20),
    "checkpoint does not wait": (History, "is_saved", lambda *_, waits: True, "ended the run", 0),
    "files are not synced": (SegmentFiles, "append", without_sync, "ended the run", 0),
    "dots of the recovery": (History, "_replayed_head", property(lambda _: [], lambda *_: None), "replay differs", 3),
    "snapshot leaves no gap": (History, "skip_to", hiding_the_gap, "replay differs", 7),
    "copy covers too much": (copies, "answer", overstating, "replay differs", 7),
}


@pytest.mark.parametrize(
    "seeds", [[2, 4, 7, 13, 31, 74], pytest.param(range(8, 150), marks=pytest.mark.soak)], ids=["few", "many"]
)
def test_seeds(seeds):
    assert counts_of("histories", seeds).keys() >= {"replayed", "continued", "consumed", "copied"}


@pytest.mark.parametrize("seeds", [[1, 8], pytest.param(range(30), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds_on_disk(seeds):
    assert counts_of("placed-histories", seeds)["replayed"]


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(monkeypatch, bug):
    *planted, says, first = BUGS[bug]
    monkeypatch.setattr(*planted, raising=False)
    assert first_broken(range(first, first + 60), "", says, "histories") is not None
