"""The client and server sides of the "call" operation, which runs cluster calls over the network.

The cluster's dataclasses are sent as plain lists.
"""

from collections.abc import Callable, Sequence
from dataclasses import astuple
from typing import Any

from exdbsql.cluster.information import CONNECTED, ClusterInfo, ExchangeNodes, ExchangeReport, NodeInfo
from exdbsql.cluster.parameters import ClusterParams, ClusterWindow
from exdbsql.common.interface import ClusterCalls, Where
from exdbsql.schema.errors import NotSupportedError, ProtocolError


def serve_call(calls: ClusterCalls, name: str, arguments: list[Any]) -> Any:
    """Carry out a call at the node, and give its result as lists.

    Raises:
        ProtocolError: no such call, or not with these arguments.
        Error: what the call raises.
    """
    match name, arguments:
        case "barrier", []:
            return calls.barrier()
        case "stop", []:
            return calls.stop()
        case "attach", [str(on_local_changes)]:
            return calls.attach(None, on_local_changes)
        case "detach", []:
            return calls.detach()
        case "force_recovery", []:
            return calls.force_recovery()
        case "remove_node", [int(node_id)]:
            return calls.remove_node(node_id)
        case "set_rank", [int(node_id), int(rank)]:
            return calls.set_rank(node_id, rank)
        case "info", []:
            return list(astuple(calls.info()))
        case "active_nodes", []:
            return [list(astuple(node)) for node in calls.active_nodes()]
        case "window", []:
            return list(astuple(calls.get_window()))
        case "set_window", [int(bsize), int(length), int(timeout)]:
            return calls.set_window(ClusterWindow(bsize, length, timeout))
        case "scatter" | "gather", [tables, nodes, str(on_conflict), *where] if _names(tables) and (
            nodes == CONNECTED or _ids(nodes)
        ):
            exchange = calls.scatter if name == "scatter" else calls.gather
            return _report_to_wire(exchange(tables, nodes, on_conflict, _where_from_wire(where)))
        case "evict" | "evict_cascade", [list(tables), list(nodes), *where] if _names(tables) and _ids(nodes):
            report = calls.evict(tables, nodes, _where_from_wire(where), name != "evict")
            return [[table, count, report.kept[table]] for table, count in report.evicted.items()]
        case "transaction_status", [str(transaction_id)]:
            return calls.transaction_status(transaction_id)
        case "catch_up", []:
            return calls.catch_up()
        case "backup", [str(step)]:
            return calls.backup(step)
    raise ProtocolError(f"unknown cluster call {name!r} or invalid arguments")


def _names(value: Any) -> bool:
    return value is None or (isinstance(value, list) and all(isinstance(name, str) for name in value))


def _ids(value: Any) -> bool:
    return value is None or (isinstance(value, list) and all(type(node_id) is int for node_id in value))


def _where_to_wire(where: Where) -> list[Any]:
    """The last arguments of a call: none, one condition, or a pair of table and condition each."""
    return [where] if isinstance(where, str) else [list(pair) for pair in (where or {}).items()]


def _where_from_wire(arguments: list[Any]) -> Where:
    if len(arguments) == 1 and isinstance(arguments[0], str):
        return arguments[0]
    if not all(pair and _names(pair) and len(pair) == 2 for pair in arguments):
        raise ProtocolError("invalid conditions in a cluster call")
    return dict(arguments)


def _eviction_from_wire(rows: Any) -> ExchangeReport:
    return ExchangeReport(evicted={table: n for table, n, _ in rows}, kept={table: n for table, _, n in rows})


def _report_to_wire(report: ExchangeReport) -> list[Any]:
    return [[[*where, count] for where, count in part.items()] for part in (report.travelled, report.taken)]


def _report_from_wire(value: Any) -> ExchangeReport:
    travelled, taken = ({(t, a, b): count for t, a, b, count in part} for part in value)
    return ExchangeReport(travelled, taken)


class RemoteCalls:
    """The :class:`~exdbsql.common.interface.ClusterCalls` of a connection over the network.

    Args:
        call: sends name and arguments, and gives the result as lists.
    """

    def __init__(self, call: Callable[[str, list[Any]], Any]) -> None:
        self._call = call

    def listen(self) -> None:
        """Belongs to the node's own process.

        Raises:
            NotSupportedError: always.
        """
        raise NotSupportedError("listen() runs in the node's own process, not over the network")

    def stop(self) -> None:
        """End the cluster runtime of the node, together with the other nodes."""
        self._call("stop", [])

    def barrier(self) -> None:
        """Enter the barrier for the node."""
        self._call("barrier", [])

    def attach(self, params: ClusterParams | None, on_local_changes: str) -> list[str]:
        """Have the node join again; with the parameters that it has.

        Raises:
            NotSupportedError: other parameters: they belong to the node's process.
        """
        if params is not None:
            raise NotSupportedError("attach() with other parameters is not possible over the network")
        return [str(name) for name in self._call("attach", [on_local_changes])]

    def detach(self) -> None:
        """Have the node leave."""
        self._call("detach", [])

    def force_recovery(self) -> str:
        """Force recovery from this node's state."""
        return str(self._call("force_recovery", []))

    def remove_node(self, node_id: int) -> None:
        """Have the node take a member off the list."""
        self._call("remove_node", [node_id])

    def set_rank(self, node_id: int, rank: int) -> None:
        """Have the node give a member another rank."""
        self._call("set_rank", [node_id, rank])

    def info(self) -> ClusterInfo:
        """The node's counters."""
        return _made(ClusterInfo, self._call("info", []))

    def active_nodes(self) -> list[NodeInfo]:
        """Return the active nodes."""
        return [_made(NodeInfo, node) for node in self._call("active_nodes", [])]

    def get_window(self) -> ClusterWindow:
        """The window's parameters."""
        return _made(ClusterWindow, self._call("window", []))

    def set_window(self, window: ClusterWindow) -> None:
        """Replace the window's parameters."""
        self._call("set_window", list(astuple(window)))

    def scatter(
        self, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str = "error", where: Where = None
    ) -> ExchangeReport:
        """Have the node push."""
        return self._exchange("scatter", tables, nodes, on_conflict, where)

    def gather(
        self, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str = "error", where: Where = None
    ) -> ExchangeReport:
        """Have the node pull."""
        return self._exchange("gather", tables, nodes, on_conflict, where)

    def _exchange(
        self, name: str, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str, where: Where
    ) -> ExchangeReport:
        arguments = [None if tables is None else list(tables), nodes, on_conflict]
        return _made(_report_from_wire, [self._call(name, arguments + _where_to_wire(where))])

    def evict(
        self, tables: Sequence[str], nodes: Sequence[int], where: Where = None, cascade: bool = False
    ) -> ExchangeReport:
        """Have the node evict rows."""
        arguments = [list(tables), list(nodes), *_where_to_wire(where)]
        return _made(_eviction_from_wire, [self._call("evict_cascade" if cascade else "evict", arguments)])

    def transaction_status(self, transaction_id: str) -> str:
        """ "committed", "void" or "unknown"."""
        return str(self._call("transaction_status", [transaction_id]))

    def catch_up(self) -> None:
        """Have the node get what was committed anywhere by now."""
        self._call("catch_up", [])

    def backup(self, step: str) -> Any:
        """Run one step of a backup."""
        return self._call("backup", [step])


def _made[T](make: Callable[..., T], values: list[Any]) -> T:
    try:
        return make(*values)
    except (TypeError, ValueError) as error:
        raise ProtocolError(f"the result of the call cannot be read: {error}") from error
