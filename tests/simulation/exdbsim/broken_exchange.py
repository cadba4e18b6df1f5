"""Rules of the exchange broken on purpose, and mistakes that it once made: what the simulator must find."""

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.exchange.participant import TIMEOUT_CHECKS
from exdbsql.cluster.exchange.replies import Replies
from exdbsql.cluster.exchange.scatter import Scatter
from exdbsql.cluster.transport.wire import Frame


class DecidesForItself(ExchangeCoordinator):
    """R11: a target that has lost its origin drops the rows, and asks nobody."""

    def settle_orphans(self) -> None:
        for name in list(self._orphans):
            self._orphans.discard(name)
            if self._participant._prepared.pop(name, None) is not None:
                self.tasks.start(self._store.finish(name, False))
        super().settle_orphans()


class CancelsWhileItIsDecided(ExchangeCoordinator):
    """R11: an origin that loses a target cancels the operation, although its verdict is under way."""

    def peer_lost(self, node_id: int) -> None:
        for operation in list(self._own.values()):
            if isinstance(operation, Scatter) and operation._deciding and node_id in operation.nodes:
                for target in operation._targets:
                    self._host.send_bulk(target, frames.frame(frames.CANCEL, operation.name))
        super().peer_lost(node_id)


class TakesWhatComesLate(ExchangeCoordinator):
    """What a source ships for a gather that has ended is taken for a scatter of that source, and stays prepared."""

    def received(self, sender: int, frame: Frame) -> None:
        if frame[1] == frames.SHIPMENT:
            self._participant._told.setdefault((sender, frame[2]), {}).setdefault(frame[3], {})
        super().received(sender, frame)


class ForgetsWhatItAnswered(ExchangeCoordinator):
    """A node that lost sight of an origin keeps to itself that its answers may be lost."""

    def peer_lost(self, node_id: int) -> None:
        self._participant._answers = Replies(self._host, TIMEOUT_CHECKS)
        super().peer_lost(node_id)
