"""The entries and the snapshot chunks that release 0.5.0 wrote under EARLY_DATA_SEND keep their outcomes."""

import pytest

from exdbsql import load_dictionary
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.database import Database
from exdbsql.replication.replicator import Replication

TOKEN = "c4100000000148207ef0d4536b2bf9fff57b"
KEPT_ROWS = "c4169301929203a1639201a161929303a163009301a16100"
WITHDRAWN_ROWS = "c4169301929208a1789209a179929308a178009309a17900"
KEPT, WITHDRAWN = (f"93a470617274{TOKEN}{rows}" for rows in (KEPT_ROWS, WITHDRAWN_ROWS))
DROP = f"92aa64726f70207061727473{TOKEN}"
COMMIT = (
    f"96af636f6d6d6974206f66207061727473c410{'00' * 16}{TOKEN}02919201929208a1789209a179"
    "c42a9200919401b062323737316235656433616335333966929201a1619202a162929301a161079302a16200"
)
"""It withdraws the second part, changes a row of the first, and adds a row."""
CHUNKS = "92a47061727402", f"93{TOKEN}02{KEPT_ROWS}", f"93{TOKEN}02{WITHDRAWN_ROWS}"
ROWS = [(3, "c", 0), (1, "a", 7), (2, "b", 0)]


def new_node():
    engine = Database(load_dictionary("CREATE TABLE t (a int, b text, n int, PRIMARY KEY (a, b))"), node_id=2)
    log = Replication(engine, 2).log
    log.use_level(5)
    return engine, log


@pytest.mark.parametrize(
    ("entries", "sqlstate", "rows"),
    [
        ((KEPT, WITHDRAWN, COMMIT), None, ROWS),
        ((KEPT, COMMIT), "40001", []),
        ((KEPT, WITHDRAWN, DROP, COMMIT), "40001", []),
    ],
)
def test_a_commit_of_parts_needs_all_its_parts(entries, sqlstate, rows):
    engine, log = new_node()
    *_, outcome = (log.apply(at, Origin(1, 1, at), bytes.fromhex(entry)) for at, entry in enumerate(entries, 1))
    assert (outcome and outcome.sqlstate) == sqlstate
    assert [*engine.table("t").rows_at().values()] == rows


def test_the_parts_can_come_in_a_snapshot():
    (engine, log), (_, *other_chunks) = new_node(), new_node()[1].snapshot()
    log.restore(iter([*map(bytes.fromhex, CHUNKS), *other_chunks]))
    assert log.apply(3, Origin(1, 1, 3), bytes.fromhex(COMMIT)) is None
    assert [*engine.table("t").rows_at().values()] == ROWS
