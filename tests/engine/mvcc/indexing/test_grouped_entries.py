"""The entries of a multicolumn index against a dict."""

from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from exdbsql.engine.mvcc.base import sorted_set
from exdbsql.engine.mvcc.base.keys import TOP, KeyOrder, KeyPart
from exdbsql.engine.mvcc.indexing import grouped_entries
from exdbsql.engine.mvcc.indexing.entries import keys_of_bucket, keys_of_buckets

FEW = [None, 0, 1, 2]
MANY = [None, *range(12)]


@given(nulls_first=st.lists(st.booleans(), min_size=2, max_size=4), rng=st.randoms(use_true_random=True))
@patch.object(sorted_set, "BLOCK_ENTRIES", 2)
@patch.object(grouped_entries, "SMALL_GROUP", 3)
@pytest.mark.slow
def test_entries_follow_a_model(nulls_first, rng):
    order = KeyOrder([KeyPart(True, False, False, swapped) for swapped in nulls_first])
    entries, model = grouped_entries.GroupedEntries(order, rng.randrange(1, order.width), True), {}

    def value():
        return (*rng.choices(FEW, k=order.width - 1), rng.choice(MANY))

    def rank(value):
        return [(-1 if first else 99) if part is None else part for part, first in zip(value, nulls_first, strict=True)]

    def bound():
        entry = order.entry(value())
        prefix = entry[: rng.randint(1, order.width)]
        return rng.choice([None, (entry, True), (prefix, False), ((*prefix, TOP), False)])

    for _ in range(6):
        keys = rng.sample(range(80), rng.choice((2, 20, 80)))
        removed = [(model.pop(key), key) for key in keys if key in model]
        added = [(value(), key) for key in keys[: rng.randrange(len(keys))]]
        model.update((key, value) for value, key in added)
        if rng.random() < 0.5:
            entries.remove_many(removed)
            entries.add_many(added)
        else:
            for pair in removed:
                entries.remove(*pair)
            for pair in added:
                entries.add(*pair)
        values = sorted(set(model.values()), key=rank)
        assert (list(entries), len(entries)) == (values, len(values))
        assert {key: one for one in values for key in keys_of_bucket(entries[one])} == model
        for _ in range(6):
            start, stop, size, probe = bound(), bound(), rng.choice((1, 4, 100)), value()
            inside = [one for one in values if sorted_set.within(order.entry(one), start, stop)]
            assert (probe in entries) == (probe in values)
            assert entries.batch(start, stop, False, size) == inside[:size]
            assert entries.batch(stop, start, True, size, copy=True) == inside[::-1][:size]
            assert entries.bucket_batch(start, stop, False, size)[0] == [entries[one] for one in inside[:size]]
            assert sorted(keys_of_buckets(entries.buckets_between(start, stop))) == sorted(
                k for k in model if model[k] in inside
            )
            assert entries.count(start, stop) == len(inside)
            prefixes = [one[entries.head] for one in model.values()]
            assert entries.count_in_group(probe[entries.head], None, None) == prefixes.count(probe[entries.head])
            buckets, last = entries.bucket_batch(stop, start, True, size)
            assert buckets == [entries[one] for one in inside[::-1][:size]]
            assert last == (inside[-size] if len(inside) >= size else None)
