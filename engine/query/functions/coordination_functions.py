"""Functions on advisory locks, notifications and IDs, which :mod:`exdbsql.session.locking.coordination` implements."""

from collections.abc import Iterator
from itertools import product
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.txn.system.transaction_ids import FIRST_ID, FIRST_NORMAL_ID
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, INTEGER, TEXT, XID, SqlType
from exdbsql.schema.values.jenkins_hash import hash_text, hash_text_extended

VOID: Final = TEXT
"""A function without a result returns an empty string."""


def _function(name: str, args: tuple[SqlType, ...], result: SqlType, *call: object, **more: Any) -> Function:
    """`call` is the name of the session's method, followed by its first arguments."""
    is_void = result is VOID and "rows" not in more
    if "rows" not in more:
        more["volatility"] = "volatile"

    def run(session: Any, transaction: Any, *values: Any) -> Any:
        if session is None:
            raise NotSupportedError(f"{name} outside a session is not supported")
        if call[0] == "advisory_lock":  # Even without a wait, it follows what the last holder has committed.
            session.on_wait()
        outcome = session.call(transaction, *call, *values)
        return "" if is_void else outcome

    slots = "".join(f", {{{i}}}" for i in range(len(args)))
    return Function(name, args, result, f"{name}(txn.given_values.locker, txn{slots})", names=((name, run),), **more)


def ask_ids(transaction: Any, method: str, *values: int) -> Any:
    """Call a method of :class:`~exdbsql.session.locking.session_ids.SessionIds`."""
    session = None if transaction is None else transaction.given_values.locker
    if session is None:
        raise NotSupportedError("transaction IDs outside a session are not supported")
    return session.ask_ids(transaction, method, *values)


def _id_age(transaction: Any, short_id: int) -> int:
    if short_id < FIRST_NORMAL_ID:
        return 2**31 - 1
    upcoming: int = ask_ids(transaction, "upcoming")
    return (upcoming - short_id + 2**31) % 2**32 - 2**31


def frozen_id(transaction: Any) -> int:
    """``datfrozenxid`` and ``relfrozenxid``. Rows store no IDs, so it follows the newest one."""
    has_session = transaction is not None and transaction.given_values.locker is not None
    short_id: int = (ask_ids(transaction, "upcoming") - 1) % 2**32 if has_session else FIRST_ID
    return short_id if short_id >= FIRST_NORMAL_ID else 2**32 - 1


def _functions() -> Iterator[Function]:
    for key, shared in product(((BIGINT,), (INTEGER, INTEGER)), (False, True)):
        suffix = "_shared" if shared else ""
        yield _function(f"pg_advisory_unlock{suffix}", key, BOOLEAN, "advisory_unlock", shared)
        for for_session, waits in product((False, True), repeat=2):
            name = f"pg_{'' if waits else 'try_'}advisory_{'' if for_session else 'xact_'}lock{suffix}"
            yield _function(name, key, VOID if waits else BOOLEAN, "advisory_lock", shared, for_session, waits)
    yield _function("pg_advisory_unlock_all", (), VOID, "advisory_unlock_all")
    yield Function("age", (XID,), INTEGER, "id_age(txn, {0})", names=(("id_age", _id_age),), volatility="stable")
    yield Function("hashtext", (TEXT,), INTEGER, "hash_text({0})", names=(("hash_text", hash_text),))
    yield Function(
        "hashtextextended", (TEXT, BIGINT), BIGINT, "hash_64({0}, {1})", names=(("hash_64", hash_text_extended),)
    )
    yield _function("pg_notify", (TEXT, TEXT), VOID, "notify", strict=False)
    yield _function("pg_listening_channels", (), TEXT, "listening_channels", rows=(("pg_listening_channels", TEXT),))


FUNCTIONS: Final = list(_functions())
