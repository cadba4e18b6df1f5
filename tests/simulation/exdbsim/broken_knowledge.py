"""Planted bugs that `partial_replicas.py` must find: the arguments of `patch.object` for each."""

from exdbsql.engine.distributed import row_merge, shipments
from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.mvcc.dots import version_vectors
from exdbsql.engine.mvcc.dots.version_vectors import covers
from exdbsql.schema.distribution.knowledge import Knowledge

_passed_on = Knowledge.passed_on

BUGS = {
    "dots have no provenance": (version_vectors, "next_dot", lambda origin, counter, *_: (origin, counter)),
    "updates drop the provenance": (
        version_vectors,
        "next_dot",
        lambda origin, counter, former, new: (origin, counter, new) if new and not former else (origin, counter),
    ),
    "updates begin a provenance": (version_vectors, "next_dot", lambda origin, counter, *_: (origin, counter, counter)),
    "received versions begin no branch": (version_vectors, "is_written_on", lambda *_: True),
    "a branch does not know its base": (version_vectors, "_BRANCH_REACH", 0),
    "merges are not recorded": (row_merge, "are_separate_writes", lambda *_: False),
    "a filter counts for all rows": (Knowledge, "passed_on", lambda self, _, dots=None: _passed_on(self, None, dots)),
    "evicted dots are passed on": (Knowledge, "held", property(lambda self: self.received)),
    "excluded rows count as seen": (Causality, "has_seen", lambda self, dot, row: covers(self.knowledge.bound, dot)),
    "filtered rows count as unseen": (Causality, "has_seen", lambda self, dot, row: dot in self.knowledge.received),
    "rows never leave a filter": (RowMerge, "_remove", lambda self, gone: None),
    "gaps are not filled": (shipments, "_blocks_in_gaps", lambda dots, known: iter(())),
    "single dots are not recorded": (RowMerge, "_gain_single_dots", lambda self, changes: None),
}
