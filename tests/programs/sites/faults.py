"""Faults that the model must notice. As a program, it is the command line with the fault that the file FILE names.

python faults.py FILE serve ...
"""

import sys
from pathlib import Path

from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.distributed.sites.submissions import Submission
from exdbsql.engine.mvcc.dots import row_states
from exdbsql.engine.mvcc.dots.pn_counters import Counters


def _nothing(*_, **__):
    return None


FAULTS = {
    "losers are not listed": (RowMerge, "_log_conflict", _nothing),
    "an equal value counts as changed": (row_states, "differ", lambda left, right: True),
    "totals are not added up": (Counters, "with_values", lambda counters, row, totals: row),
    "grants on columns are ignored": (Submission, "_ungranted", _nothing),
    "hidden rows stay": (RowMerge, "_remove", _nothing),
}
"""What each fault replaces, and by what."""


def plant(switch, fault, owner, name, faulty):
    correct = getattr(owner, name)
    setattr(owner, name, lambda *args, **kwargs: (faulty if switch.read_text() == fault else correct)(*args, **kwargs))


if __name__ == "__main__":
    from exdbsql.shell.cli import main

    switch = Path(sys.argv.pop(1))
    for fault, replacement in FAULTS.items():
        plant(switch, fault, *replacement)
    main()
