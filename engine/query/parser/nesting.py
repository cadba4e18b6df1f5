"""Gives the parser, the binder and the rules the stack that a deeply nested statement needs.

They recurse in bounded stack segments (`exdbsql.schema.threads.recursion`). If the caller has left too little stack,
the work is repeated in a new thread. DDL from the cluster's log always runs in a new thread, because its outcome must
not depend on one node's stack depth (deterministic certification, docs/internals/consensus.md).
"""

import contextvars
from collections.abc import Callable
from functools import partial

from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.schema.threads.recursion import too_complex


def deeply[T](work: Callable[[], T]) -> T:
    """What `work` gives; where it needs more calls within each other than there are, it is done again where there are more.

    Raises:
        OperationalError: 54001, even that was not enough.
    """
    try:
        return work()
    except RecursionError:
        pass
    try:
        return with_room(partial(contextvars.copy_context().run, work))
    except RecursionError, MemoryError:
        raise too_complex() from None
