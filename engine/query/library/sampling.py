"""Chooses the rows of TABLESAMPLE. The choice depends only on the seed and the key, so it is the same on every node."""

from hashlib import blake2b
from random import SystemRandom
from typing import Any

from exdbsql.schema.errors import DataError
from exdbsql.schema.types.codec import pack


def sample_fraction(percentage: float | None) -> float:
    """The share of the rows. Raises 2202H for an invalid percentage."""
    if percentage is None:
        raise DataError("TABLESAMPLE parameter cannot be null", sqlstate="2202H")
    if not 0 <= percentage <= 100:
        raise DataError("sample percentage must be between 0 and 100", sqlstate="2202H")
    return percentage / 100


def sample_seed(*repeatable: float | None) -> float:
    """The argument of REPEATABLE, or a random seed without one. Raises 2202G for NULL."""
    seed = repeatable[0] if repeatable else SystemRandom().random()
    if seed is None:
        raise DataError("TABLESAMPLE REPEATABLE parameter cannot be null", sqlstate="2202G")
    return seed + 0.0  # Both zeros are one seed.


def is_sampled(fraction: float, *seed_and_key: Any) -> bool:
    """Whether a row belongs to the sample."""
    return int.from_bytes(blake2b(pack(seed_and_key), digest_size=6).digest()) < fraction * 2**48
