"""The functions of uuid-ossp."""

import secrets
import uuid
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.functions.uuid_functions import RANDOM_UUID
from exdbsql.schema.types.sql_types import TEXT, UUID

_LOCAL_MULTICAST: Final = 0x03 << 40
_CONSTANTS: Final = {
    "uuid_nil": uuid.UUID(int=0),
    "uuid_ns_dns": uuid.NAMESPACE_DNS,
    "uuid_ns_url": uuid.NAMESPACE_URL,
    "uuid_ns_oid": uuid.NAMESPACE_OID,
    "uuid_ns_x500": uuid.NAMESPACE_X500,
}

MODULE: Final = Module(
    [
        *(Function(name, (), UUID, "value", names=(("value", v),), is_quick=True) for name, v in _CONSTANTS.items()),
        Function.by(
            "uuid_generate_v1", (), UUID, lambda: uuid.uuid1(clock_seq=secrets.randbits(14)), volatility="volatile"
        ),
        Function.by(
            "uuid_generate_v1mc",
            (),
            UUID,
            lambda: uuid.uuid1(secrets.randbits(48) | _LOCAL_MULTICAST, secrets.randbits(14)),
            volatility="volatile",
        ),
        Function.by("uuid_generate_v3", (UUID, TEXT), UUID, lambda space, name: uuid.uuid3(space, name)),
        replace(RANDOM_UUID, name="uuid_generate_v4"),
        Function.by("uuid_generate_v5", (UUID, TEXT), UUID, lambda space, name: uuid.uuid5(space, name)),
    ]
)
