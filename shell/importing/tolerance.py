"""Decides whether an import may commit, and lists its omissions by their kind of loss."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from exdbsql.schema.errors import NotSupportedError
from exdbsql.shell.importing.losses import Loss
from exdbsql.shell.importing.steps import Omission
from exdbsql.shell.render.escaping import visible


class Tolerance(NamedTuple):
    """The losses that the user accepts. With `is_strict`, even a harmless note stops the import."""

    accepted: Collection[Loss] = ()
    is_strict: bool = False

    def check(self, omissions: Sequence[Omission]) -> None:
        """Raises 0A000, with all omissions that stop the import."""
        if self.is_strict and omissions:
            raise NotSupportedError("\n".join(["nothing was imported, because of --strict", *listed(omissions)]))
        if refused := [item for item in omissions if item.loss and item.loss not in self.accepted]:
            words = ",".join(loss.word for loss in Loss if any(item.loss is loss for item in omissions))
            raise NotSupportedError(
                "\n".join(["nothing was imported, because the target would differ from the source", *listed(refused)]),
                hint=f"Remove the causes, or import with these losses by adding --accept {words}",
            )


def listed(omissions: Sequence[Omission]) -> list[str]:
    """Returns the lines of a report. Line breaks are escaped, so that a name cannot end a SQL comment."""
    lines = []
    for loss in (*Loss, None):
        if items := [visible(f"  {item.subject}: {item.reason}") for item in omissions if item.loss is loss]:
            lines += [f"{loss.value.capitalize()} (--accept {loss.word}):" if loss else "Harmless notes:", *items]
    return lines
