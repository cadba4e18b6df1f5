"""The image and the network that all tests share."""

from contextlib import ExitStack, closing

import pytest

from tests.containers.engine import Image
from tests.containers.network import Network


@pytest.fixture(scope="session")
def image(tmp_path_factory):
    return Image(tmp_path_factory.mktemp("image"))


@pytest.fixture(scope="session")
def network():
    with closing(Network()) as network:
        yield network


@pytest.fixture
def stack(tmp_path, request):
    """Ends what a test has started. The logs of its containers appear in the report of a failure."""
    with ExitStack() as stack:
        yield stack
    for log in sorted(tmp_path.glob("*/log"), key=lambda path: path.stat().st_mtime):
        request.node.add_report_section("teardown", log.parent.name, log.read_text()[-3000:])
