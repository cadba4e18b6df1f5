"""Places yield points (:mod:`exdbsql.schema.threads.preemption`) in generated loops."""

import re
from collections.abc import Sequence
from typing import Final

YIELD_LINE: Final = "if preempted: give_way()"
YIELD_CLAUSE: Final = "if not preempted or give_way()"
_CALL: Final = re.compile(r"\w\(|\)\(\w")
_SINGLE_ROW: Final = re.compile(r"for [\w, ]+ in \(.*,\)")


def with_yield_points(clauses: Sequence[str]) -> list[str]:
    """The clauses of a comprehension, with a yield point for each row that can cause much work.

    The point precedes an inner loop or a filter that calls a function. A loop without either has it last, so
    rows that fail a simple filter do not pay for it.
    """
    result: list[str] = []
    is_due = False
    for clause in clauses:
        is_loop = clause.startswith("for ") and not _SINGLE_ROW.fullmatch(clause)
        if is_due and (is_loop or _CALL.search(clause)):
            result.append(YIELD_CLAUSE)
            is_due = False
        result.append(clause)
        is_due = is_due or is_loop
    return [*result, YIELD_CLAUSE] if is_due else result
