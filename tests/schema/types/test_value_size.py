"""Whether values fit into so many bytes, roughly."""

import pytest

from exdbsql.schema.types.value_size import room_behind
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.jsonb import Jsonb

LONG = "x" * 1000


@pytest.mark.parametrize(
    "value",
    [
        LONG,
        LONG.encode(),
        (1, None, LONG),
        Array((LONG[:600], LONG[:600])),
        Array(range(200)),
        Jsonb({"a": [1, {"b": LONG}]}),
        Jsonb({LONG: 1}),
        Jsonb(LONG),
        {"name": LONG},
        [LONG[:100]] * 10,
    ],
)
def test_what_is_long_does_not_fit(value: object) -> None:
    assert room_behind((value,), 999) < 0
    assert room_behind((value,), 5000) >= 0


def test_single_numbers_take_nothing() -> None:
    assert room_behind([1, 2.5, None, True] * 1000, 0) == 0


def test_it_is_not_counted_to_the_end() -> None:
    rows = iter([LONG] * 10)
    assert room_behind(rows, 1500) < 0
    assert len(list(rows)) == 8
