"""Lets many runs of one INSERT form a single statement, as COPY requires."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Self

from exdbsql.engine.txn.triggers.relations import RelationTriggers
from exdbsql.engine.txn.triggers.statement import Target, TriggeredStatement

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


class Part:
    """Takes the place of a `TriggeredStatement`, and passes only the inserted rows on to `whole`."""

    def __init__(self, whole: TriggeredStatement) -> None:
        self.insert = whole.insert

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        """The whole statement undoes the rows."""

    def _leave_to_whole(self, target: Target | None = None) -> None:
        """The whole statement fires the statement triggers and the AFTER triggers."""

    begin = end = finish = _leave_to_whole

    def parameters(self, values: Iterable[Any]) -> "_PartParameters":
        """The parameters with which the function of an INSERT runs as this part."""
        made = _PartParameters(values)
        made.part = self
        return made


class _PartParameters(tuple[Any, ...]):
    part: Part


def open_statement(
    txn: "Transaction",
    parameters: tuple[Any, ...],
    relations: Mapping[str, RelationTriggers],
    names: tuple[str, ...],
) -> TriggeredStatement | Part:
    """The statement for one run of generated code."""
    return parameters.part if isinstance(parameters, _PartParameters) else TriggeredStatement(txn, relations, names)
