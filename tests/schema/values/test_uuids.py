"""Random UUIDs."""

import os
from uuid import RFC_4122, UUID

import pytest

from exdbsql.schema.values import uuids
from exdbsql.schema.values.uuids import random_uuid


def test_random_uuids_have_version_4_and_122_random_bits():
    made = [random_uuid() for _ in range(200)]
    assert {(one.version, one.variant) for one in made} == {(4, RFC_4122)}
    assert sum(len({one.int >> bit & 1 for one in made}) == 2 for bit in range(128)) == 122


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_makes_other_uuids():
    while not uuids._unused:
        random_uuid()
    reader, writer = os.pipe()
    if (child := os.fork()) == 0:
        try:
            os.write(writer, random_uuid().bytes)
        finally:
            os._exit(0)
    os.close(writer)
    with open(reader, "rb") as pipe:
        theirs = UUID(bytes=pipe.read(16))
    os.waitpid(child, 0)
    assert theirs != random_uuid()
