"""Collects the replacements of one feature level."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NoReturn

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.versioning.overrides import Overrides

AnyFunction = Callable[..., Any]


class Level:
    """A feature level. A replacement gets the function that it replaces as its first argument."""

    def __init__(self, number: int) -> None:
        self._number = number
        self.replacements: dict[AnyFunction, AnyFunction] = {}

    def replaces[F: AnyFunction](self, *targets: AnyFunction) -> Callable[[F], F]:
        """Register a replacement for functions that are `overridable` or that generated code calls."""

        def register(replacement: F) -> F:
            assert self.replacements.keys().isdisjoint(targets), "a level has one replacement for a function"
            self.replacements |= dict.fromkeys(targets, replacement)
            return replacement

        return register

    def overrides(self, later: Overrides | None = None, fallback: Overrides | None = None) -> Overrides:
        """The replacements of this level, around those of a `later` one."""
        functions = {} if later is None else dict(later.functions)
        for target, replacement in self.replacements.items():
            functions[target] = partial(replacement, functions.get(target) or getattr(target, "__wrapped__", target))
        return Overrides(functions, fallback)

    def refuse(self, feature: str) -> NoReturn:
        """Raise the error for a feature that this level lacks."""
        raise NotSupportedError(f"{feature} is not supported at feature level {self._number}")


LEVEL_0: Final = Level(0)
LEVEL_1: Final = Level(1)
