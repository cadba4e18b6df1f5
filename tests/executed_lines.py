"""Measures work in executed lines of Python, for tests that compare it at two sizes."""

import gc
import sys
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

from exdbsql.session.statement_timer import StatementTimer


@contextmanager
def counting_lines():
    """The lines that this thread executes, by function. How many a persistent map compares depends on hash codes."""
    lines = Counter()

    def count(frame, event, _):
        if frame.f_code.co_qualname == "PersistentMap.get":  # A small map takes a shorter branch. Count the longer one.
            lines["PersistentMap.get"] += 6
            return None
        lines[frame.f_code.co_qualname] += "PersistentMap._compare" not in frame.f_code.co_qualname
        return count

    # The load of the machine decides which statements are slow. Tracing does not see the built-in that replaces their log.
    with patch.object(StatementTimer, "_add_slow", {}.get):
        gc.disable()
        former = sys.gettrace()
        sys.settrace(count)
        try:
            yield lines
        finally:
            sys.settrace(former)
            gc.enable()


def lines_of(con, *statements):
    """The executed lines of some statements, by function."""
    with counting_lines() as lines:
        for statement in statements:
            con.execute(statement)
    return lines
