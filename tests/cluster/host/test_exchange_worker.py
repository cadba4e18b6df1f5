"""The pauses between the slices of an exchange, on a simulated clock."""

from unittest.mock import Mock

import pytest

from exdbsql.cluster.host import exchange_worker
from exdbsql.cluster.host.exchange_worker import BUSY_S, SLICE_S, ExchangeWorker


@pytest.mark.parametrize(
    ("step_s", "applied", "pauses"),
    [
        (1.2 * SLICE_S, [1, 2], [0.2 * SLICE_S] * 2),
        (0.6 * BUSY_S, [0, 1, 1, 1, 2], [0, SLICE_S, SLICE_S, 0, SLICE_S]),
    ],
)
def test_a_long_slice_is_followed_by_a_pause_while_others_commit(monkeypatch, step_s, applied, pauses):
    tasks, machine = Mock(), Mock()
    monkeypatch.setattr(exchange_worker, "time", Mock(monotonic=lambda: tasks.work.call_count * step_s))
    ExchangeWorker(tasks, machine, iter(applied).__next__).wake()
    scheduled = machine.strand.call_later.call_args_list
    for _ in applied:
        scheduled[-1].args[1]()
    assert [call.args[0] for call in scheduled[1:]] == pytest.approx(pauses)
