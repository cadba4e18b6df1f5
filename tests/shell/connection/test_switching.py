"""What the argument of \\c means on a node that cannot tell which databases exist."""

from unittest.mock import Mock

import pytest

from exdbsql.schema.errors import OperationalError
from exdbsql.shell.connection import switching
from exdbsql.shell.connection.link import CannotConnectError


@pytest.fixture(autouse=True)
def behind(monkeypatch):
    error = CannotConnectError("here", OperationalError("it has not caught up", sqlstate="57P03", hint="Try again."))
    monkeypatch.setattr(switching, "link_to_database", Mock(side_effect=error))


def test_a_bare_word_can_still_be_another_target():
    link_to = Mock()
    assert switching.open_link(Mock(), "memory", link_to, read_only=False) is link_to.return_value


def test_a_failure_gives_both_reasons():
    link_to = Mock(side_effect=CannotConnectError("shop", OSError("no such host")))
    with pytest.raises(CannotConnectError, match="^it has not caught up; cannot connect to shop"):
        switching.open_link(Mock(), "shop", link_to, read_only=False)
