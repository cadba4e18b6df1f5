"""A durable node that has changed replicated tables while it was detached keeps the changes through crashes."""

import pytest

from exdbsim.checks import Violation
from exdbsim.detachments import Detachments
from exdbsql.cluster.core.persistence import Persistence
from exdbsql.cluster.replica.disk import DiskWriter
from exdbsql.replication.detached.detachment import Detachment
from exdbsql.replication.durability.node_recovery import NodeRecovery

FEW = range(3)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [FEW, pytest.param(range(3, 100), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    endings = set()
    for world in map(Detachments, seeds):
        world.run()
        endings |= world.endings
    assert endings == {"removed", "listed", "entries", "snapshot"}


def always(value):
    """An attribute that ignores assignments."""
    return property(lambda _: value, lambda *_: None)


@pytest.mark.parametrize(
    ("owner", "name", "broken", "symptom"),
    [
        (Persistence, "left_at", always(None), "rejoins"),
        (DiskWriter, "_has_unapplied_snapshot", always(False), "rejoins"),
        (NodeRecovery, "take_former_changes", lambda _: [], "rejoins"),
        (NodeRecovery, "_changes_replicated", lambda *_: False, "rejoins"),
        (Detachment, "resume", lambda *_: None, "other rows"),
        (Detachment, "_keep_originals", lambda *_: None, "without saving"),
    ],
    ids=["commit index", "snapshot", "listed", "removed", "resume", "originals"],
)
def test_a_broken_rule_is_found(monkeypatch, owner, name, broken, symptom):
    monkeypatch.setattr(owner, name, broken, raising=False)
    with pytest.raises(Violation, match=symptom):
        test_seeds(FEW)
