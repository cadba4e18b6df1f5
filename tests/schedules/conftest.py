"""Servers that the tests of this folder share."""

import pytest

from . import targets


@pytest.fixture(scope="module")
def postgresql():
    if not targets.POSTGRESQL:
        pytest.skip("EXDBSQL_POSTGRESQL is not set")
    with targets.postgresql() as target:
        yield target


@pytest.fixture(scope="module")
def embedded():
    with targets.embedded() as target:
        yield target


@pytest.fixture(scope="module")
def standalone():
    with targets.standalone() as target:
        yield target


@pytest.fixture(scope="module")
def cluster():
    with targets.cluster() as target:
        yield target


@pytest.fixture(params=["standalone", "cluster"])
def target(request):
    return request.getfixturevalue(request.param)
