"""The state of a shell: its link, settings, output, and last statement and error.

Everything that runs (statements, commands, scripts) gets this one object; there are no module globals.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum

from exdbsql.shell.connection.link import Link
from exdbsql.shell.execution.catalog import CatalogKeeper
from exdbsql.shell.execution.script_lines import Lines
from exdbsql.shell.render.output import Output
from exdbsql.shell.render.settings import Settings


class Outcome(Enum):
    """How a statement or command ended."""

    DONE = "done"
    FAILED = "failed"
    UNREADABLE = "unreadable"
    DISCONNECTED = "disconnected"
    INTERRUPTED = "interrupted"


class QuitRequest(Exception):
    """The user wants to leave the shell."""


class CommandError(Exception):
    """A command of the shell cannot do what was asked; the message says why."""


@dataclass
class Conditional:
    """An open ``\\if`` block.

    Attributes:
        is_decided: whether all further branches are skipped.
        statement: the unfinished statement, which is set aside while a branch is skipped.
    """

    is_decided: bool
    is_active: bool = True
    has_else: bool = False
    statement: str = ""


@dataclass
class Context:
    """The state of one shell.

    Attributes:
        link_to: makes the (unopened) link to another target, for ``\\c``.
        interactive: whether a person types the statements.
        confirm: asks a yes-or-no question; None where nobody can be asked.
        stop_on_error: whether a script ends at its first error.
        last_error: the newest error and the statement that caused it, for ``\\errverbose``.
        last_statement: the newest SQL, for ``\\g``, ``\\e`` and ``\\watch``.
        data: the lines behind the statement in the script that it is in, for COPY ... FROM STDIN.
        script: the script that is running.
        restrict_key: the key of ``\\restrict``, while the shell's commands are refused.
        unfinished: the statement that the last command interrupted. The next input continues it.
        conditionals: the open blocks of the current script, innermost last.
        listening: the link on which LISTEN has run.
        depth: how many scripts lie inside one another.
        history: the statements typed, oldest first, for ``\\s``.
    """

    link: Link
    link_to: Callable[[str | None], Link]
    output: Output
    settings: Settings = field(default_factory=Settings)
    catalog: CatalogKeeper = field(default_factory=CatalogKeeper)
    interactive: bool = False
    read_only: bool = False
    stop_on_error: bool = True
    confirm: Callable[[str], bool] | None = None
    history: Callable[[], list[str]] = list
    last_error: tuple[Exception, str] | None = None
    last_statement: str = ""
    data: Lines | None = None
    script: Lines | None = None
    restrict_key: str | None = None
    depth: int = 0
    unfinished: str = ""
    listening: Link | None = None
    conditionals: list[Conditional] = field(default_factory=list)

    @property
    def is_skipping(self) -> bool:
        """Whether the input is in an inactive branch."""
        return bool(self.conditionals) and not self.conditionals[-1].is_active

    def take_unfinished(self) -> str:
        """Return and clear `unfinished`."""
        text, self.unfinished = self.unfinished, ""
        return text
