"""Faults that the model must notice. As a program, it is the command line with the fault that the file FILE names.

python faults.py FILE serve ...
"""

import sys
from pathlib import Path

from exdbsql.engine.distributed import column_merge, counter_merge
from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.distributed.sites.submissions import Submission
from exdbsql.engine.mvcc.dots import row_states


def _nothing(*_, **__):
    return None


FAULTS = {
    "losers are not listed": (RowMerge, "_log_conflict", _nothing),
    "the earlier value wins": (column_merge, "_is_later", lambda side, stamp, other, rival: stamp < rival),
    "an equal value counts as changed": (row_states, "differ", lambda left, right: True),
    "a merge keeps only its own totals": (counter_merge, "_joined", lambda ours, theirs: ours),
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
