"""UUIDs that are made without the constructor are like any other."""

import pickle
from uuid import RFC_4122, UUID

from exdbsql.schema.values.uuids import random_uuid, uuid_of


def test_the_state_is_that_of_the_constructor():
    for number in (0, 5, 2**128 - 1):
        assert pickle.dumps(uuid_of(number)) == pickle.dumps(UUID(int=number))


def test_random_uuids_have_version_4_and_122_random_bits():
    made = [random_uuid() for _ in range(200)]
    assert {(one.version, one.variant) for one in made} == {(4, RFC_4122)}
    assert sum(len({one.int >> bit & 1 for one in made}) == 2 for bit in range(128)) == 122
