"""DEBUG_OUTPUT lasts as long as a node that asks for it."""

import logging
from pathlib import Path

import pytest

from exdbsql.cluster.host.tracing import log
from exdbsql.cluster.parameters import ModeMask
from waiting import DEADLINE_S

from ..host_clusters import cluster


def test_the_trace_ends_with_the_last_node_that_asked_for_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.ERROR, log.name)  # the program's own choice
    with cluster(tmp_path, (1, 1, 1), start=False) as made:
        made.start(0, mode_mask=ModeMask.DEBUG_OUTPUT)
        made.start(1, mode_mask=ModeMask.DEBUG_OUTPUT)
        made.start(2)
        made.ready()
        log.debug("both ask")
        made.nodes[0].node.close(DEADLINE_S)
        log.debug("one asks")
        made.nodes[1].node.close(DEADLINE_S)
        log.debug("none asks")
        assert (log.level, log.handlers) == (logging.ERROR, [])
    trace = capsys.readouterr().err
    assert [trace.count(line) for line in ("both ask", "one asks", "none asks")] == [1, 1, 0]
