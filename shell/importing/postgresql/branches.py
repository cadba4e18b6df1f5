r"""Follows ``\if`` as psql does if its command line sets no variables."""

import re
from typing import Final, Literal

from exdbsql.shell.commands.conditionals import truth_of

# "waiting" skips this branch, and "done" skips the rest of the block. "unknown" follows a condition that needs psql.
_State = Literal["active", "waiting", "done", "unknown"]
_ASSIGNING: Final = ("\\gset", "\\getenv", "\\prompt", "\\i", "\\ir", "\\include", "\\include_relative")
_BUILT_IN: Final = (
    *("AUTOCOMMIT", "DBNAME", "ENCODING", "ERROR", "HOST", "PORT", "QUIET", "ROW_COUNT", "SQLSTATE", "USER"),
    *("SERVER_VERSION_NAME", "SERVER_VERSION_NUM", "VERSION", "VERSION_NAME", "VERSION_NUM"),
)


class Branches:
    """The open blocks, and the variables that the script has set. None is a value that only psql can compute."""

    def __init__(self) -> None:
        self._blocks: list[_State] = []
        self._variables: dict[str, str | None] = dict.fromkeys(_BUILT_IN)
        self._knows_variables = True

    @property
    def state(self) -> _State:
        """The state of the current branch."""
        return self._blocks[-1] if self._blocks else "active"

    def follow(self, command: str, arguments: list[str]) -> None:
        """Takes note of a backslash command."""
        state = self.state
        if command == "\\if":
            self._blocks.append({"active": self._choose(arguments), "waiting": "done"}.get(state, state))
        elif command in ("\\elif", "\\else") and self._blocks:
            chosen = self._choose(arguments) if command == "\\elif" else "active"
            self._blocks[-1] = {"waiting": chosen, "active": "done"}.get(state, state)
        elif command == "\\endif":
            del self._blocks[-1:]
        elif state == "active" and command == "\\set" and arguments:
            self._variables[arguments[0]] = self._value("".join(arguments[1:]))
        elif state == "active" and command == "\\unset" and arguments:
            self._variables.pop(arguments[0], None)
        elif (state == "active" and command in _ASSIGNING) or state == "unknown":
            self._variables, self._knows_variables = {}, False

    def _choose(self, arguments: list[str]) -> _State:
        value = self._value(" ".join(arguments))
        return "unknown" if value is None else "active" if truth_of(value) else "waiting"

    def _value(self, text: str) -> str | None:
        if found := re.fullmatch(r":(\{\?)?(\w+)\}?", text):
            if found[2] not in self._variables:
                return "" if self._knows_variables else None
            return "true" if found[1] else self._variables[found[2]]
        return None if re.search(r"[`:\\]", text) else text.strip("'")
