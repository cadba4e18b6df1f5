"""Random UUIDs."""

from uuid import RFC_4122

from exdbsql.schema.values.uuids import random_uuid


def test_random_uuids_have_version_4_and_122_random_bits():
    made = [random_uuid() for _ in range(200)]
    assert {(one.version, one.variant) for one in made} == {(4, RFC_4122)}
    assert sum(len({one.int >> bit & 1 for one in made}) == 2 for bit in range(128)) == 122
