"""Functions that make and inspect UUIDs."""

from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions.repeatable import repeatable
from exdbsql.engine.query.functions.signatures import Function, calling
from exdbsql.schema.types.sql_types import INTERVAL, SMALLINT, TIMESTAMPTZ, UUID
from exdbsql.schema.values import uuids


def random_uuid(transaction: Any) -> Any:
    return uuids.random_uuid() if transaction is None else transaction.given_values.random_uuid()


RANDOM_UUID: Final = calling("gen_random_uuid", (), UUID, random_uuid, "txn", volatility="volatile", is_quick=True)
"""Streamed queries recognize its template, so a copy under another name is as fast."""

FUNCTIONS: Final = (
    RANDOM_UUID,
    replace(RANDOM_UUID, name="uuidv4"),
    *(replace(repeatable("uuidv7", args, UUID, uuids.time_ordered_uuid), is_quick=True) for args in ((), (INTERVAL,))),
    Function.by("uuid_extract_timestamp", (UUID,), TIMESTAMPTZ, uuids.timestamp_of, nullable=True),
    Function.by("uuid_extract_version", (UUID,), SMALLINT, uuids.version_of, nullable=True),
)
