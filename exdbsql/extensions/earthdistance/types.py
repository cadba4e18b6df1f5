"""The type earth, whose values are the cubes that are points on the surface. PostgreSQL has it as a domain."""

from math import hypot
from typing import Any, Final

from exdbsql.extensions.cube.types import BINARY, CONVERSIONS, Cube, size
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.types.registry import TypeDefinition
from exdbsql.schema.values.conversion import Conversions

NAME: Final = "earth"
RADIUS: Final = 6378168.0
"""In meters."""


def on_earth(value: Any) -> Any:
    """Convert a value to a cube, and raise 23514 unless it is on the surface."""
    found: Cube | None = CONVERSIONS.coerce(value)
    if found is None:
        return None
    checks = {
        "not_3d": len(found.first) <= 3,
        "not_point": found.is_point,
        "on_surface": abs(hypot(*found.first) / RADIUS - 1) < 1e-6,
    }
    for name in (name for name, holds in checks.items() if not holds):
        message = f'value for domain earth violates check constraint "{name}"'
        raise IntegrityError(message, sqlstate=sqlstate.CHECK_VIOLATION)
    return found


TYPES: Final = (
    TypeDefinition(
        NAME, NAME, 15072, 15073, -1, "Udp", size, lambda _: Conversions(None, None, on_earth, on_earth, str), (NAME,),
        base="cube", binary=BINARY, io_prefix="earth_",
    ),
)  # fmt: skip
