"""Functions that make and inspect UUIDs."""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.schema.types.sql_types import INTERVAL, SMALLINT, TIMESTAMPTZ, UUID
from exdbsql.schema.values import uuids

RANDOM_UUID: Final = Function.by("gen_random_uuid", (), UUID, uuids.random_uuid, volatility="volatile", is_quick=True)

FUNCTIONS: Final = (
    RANDOM_UUID,
    replace(RANDOM_UUID, name="uuidv4"),
    *(
        Function.by("uuidv7", args, UUID, uuids.time_ordered_uuid, volatility="volatile", is_quick=True)
        for args in ((), (INTERVAL,))
    ),
    Function.by("uuid_extract_timestamp", (UUID,), TIMESTAMPTZ, uuids.timestamp_of, nullable=True),
    Function.by("uuid_extract_version", (UUID,), SMALLINT, uuids.version_of, nullable=True),
)
