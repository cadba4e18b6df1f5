"""`PersistentMap` against a dict."""

import pickle
import random

import pytest

from exdbsql.schema.structures.persistent_map import PersistentMap


@pytest.mark.parametrize("keys", [8, 60, 3000])
def test_every_version_equals_a_dict_with_the_same_edits(keys):
    chance = random.Random(keys)
    versions = [(PersistentMap(), {})]
    for _ in range(200):
        old, former = chance.choice(versions[-3:])
        removed = [f"k{chance.randrange(keys)}" for _ in range(chance.randrange(4))]
        items = [(f"k{chance.randrange(keys)}", object()) for _ in range(chance.randrange(12))]
        new, expected = old.edited(items, removed), {k: v for k, v in former.items() if k not in removed} | dict(items)
        for key in [*removed, *dict(items)]:  # before iteration caches a dict
            assert (key in new, new.get(key)) == (key in expected, expected.get(key))
        lost = [key for key in former if key not in expected]
        assert old.changed_keys(new) == lost + [k for k, v in expected.items() if former.get(k) is not v]
        assert (old == new) == (former == expected)
        versions.append((new, expected))
    for made, expected in versions:
        assert len(made) == len(expected)
        assert list(made.items()) == list(expected.items())
        for _ in range(2):  # The answer for another map, or a caller's change of it, must not come back.
            changed = versions[0][0].changed_keys(made)
            assert changed == list(expected)
            changed.clear()


def test_a_missing_key_raises_key_error():
    with pytest.raises(KeyError):
        PersistentMap(dict.fromkeys(range(100))).set(100, None)[101]


def test_it_has_the_operations_of_a_read_only_dict():
    made = PersistentMap({"a": 1, "b": 2})
    assert (made | {"a": 3}, {"a": 3} | made, made.copy()) == ({"a": 3, "b": 2}, {"a": 1, "b": 2}, {"a": 1, "b": 2})
    assert list(reversed(made)) == ["b", "a"]


def test_it_can_be_pickled():
    made = PersistentMap({f"k{i}": i for i in range(100)}).without(["k3"])
    assert pickle.loads(pickle.dumps(made)) == made == {f"k{i}": i for i in range(100) if i != 3}
