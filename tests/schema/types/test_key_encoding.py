"""Encoded keys sort and equal as their values do."""

import ctypes.util
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from stored_values import KINDS, values_of

from exdbsql.engine.query.library import icu
from exdbsql.schema.errors import InternalError
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.type_names import parse_type
from exdbsql.schema.values.special_numbers import DECIMAL_NAN, NAN


def check_order(values):
    encoded = [(value, encode_key(value)) for value in values if value is not None]
    for (a, left), (b, right) in product(encoded, repeat=2):
        assert (left < right, left == right) == (a < b, a == b), (a, b)
        assert left == right or not right.startswith(left)
        assert 0x02 <= left[0] <= 0xFD


@pytest.mark.slow
@pytest.mark.parametrize("kind", [kind for kind in KINDS if kind.has_order], ids=str)
@settings(max_examples=settings().max_examples // 10)
@given(st.data())
def test_each_type(kind, data):
    check_order(data.draw(st.lists(values_of(kind), min_size=12, max_size=12)))


@given(st.lists(st.integers() | st.floats(allow_nan=False) | st.decimals(allow_nan=False), max_size=5))
def test_numbers_of_different_classes(numbers):
    check_order([*numbers, *map(Decimal, numbers), *map(float, numbers)])


def test_numbers_at_the_limits_of_each_form():
    limits = [0, 2**7, 2**15, 2**63, 10**38, 2**127, 10**39]
    whole = [sign * (limit + step) for limit in limits for step in (-1, 0, 1) for sign in (1, -1)]
    decimals = [Decimal(f"{number}{end}") for number in whole for end in (".0", ".05", ".5")]
    check_order([*whole, *decimals, -0.0, Decimal("-0e50"), Decimal("1e5000"), Decimal("1e-5000"), True, False])
    assert encode_key(10**5000) == encode_key(Decimal("1e5000"))
    assert encode_key(float("inf")) < encode_key(NAN) == encode_key(DECIMAL_NAN) == encode_key(-float("nan"))


@given(st.lists(st.lists(st.text(st.sampled_from("\0\1\2a\ud800\ue000"), max_size=2), max_size=2).map(tuple)))
def test_tuples_of_any_text(tuples):
    check_order(tuples)


def test_a_bound_in_another_zone():
    check_order([datetime(2000, 1, 1, n, tzinfo=zone) for n in (1, 2) for zone in (UTC, timezone(timedelta(hours=1)))])


def test_sparse_vectors_sort_as_dense_ones():
    dense = [numbers for size in (1, 2, 3) for numbers in product((-2, -1, 0, 1), repeat=size)]
    texts = [f"{{{','.join(f'{at}:{n}' for at, n in enumerate(one, 1))}}}/{len(one)}" for one in dense]
    check_order(map(parse_type("sparsevec").parse, texts))


@pytest.mark.skipif(not any(map(ctypes.util.find_library, ("icui18n", "icucore"))), reason="needs ICU")
@given(st.sampled_from(["und", "de", "sv", "tr"]), st.lists(st.text("aAäzıI -", max_size=3), max_size=8))
def test_the_sort_keys_of_collations(language, texts):
    check_order([icu.collation_key(text, f"{language}-x-icu") for text in texts])


def test_another_class_is_refused():
    with pytest.raises(InternalError, match="class set cannot be a key"):
        encode_key((1, set()))
