"""Selects the version of the rules for logged DDL and stored definitions.

A log holds DDL as text. Replaying it validates constraints and computes column values again, and must reach the same
result as the first time. A comment at the end of a logged statement names its version:

1. No comment: feature level 0. It gave other results for negated patterns with ANY or ALL, for char(n), and for floats
   combined with exact numbers. A stored definition that is valid only under version 1 keeps that version.
2. Feature level 1. DDL is logged under it while every member supports level 1 and level 2 is not active.
3. Feature level 2. A standalone database always logs it, and everything other than logged DDL uses it.

:mod:`exdbsql.schema.ddl.features` says when to call `needs_level_2` and `follows_level_2`.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from exdbsql.schema.errors import Error, NotSupportedError

T = TypeVar("T")

LEVEL_0_RULES: Final = 1
LEVEL_1_RULES: Final = 2
LEVEL_2_RULES: Final = 3


@dataclass(slots=True)
class LevelUse:
    """What a statement asked about feature level 2.

    Attributes:
        needed_by: the first feature that level 1 lacks.
        differs: level 1 has another outcome for the statement.
    """

    needed_by: str | None = None
    differs: bool = False


_version: Final = ContextVar("version of the rules", default=LEVEL_2_RULES)
_level_use: Final[ContextVar[LevelUse | None]] = ContextVar("use of feature level 2", default=None)
_LEVEL_1_MARK: Final = "\n/* coercion rules 2 */"
_MARKS: Final = {
    LEVEL_2_RULES: "\n/* feature level 2 */" + _LEVEL_1_MARK,  # level 1 reads only the last comment
    LEVEL_1_RULES: _LEVEL_1_MARK,
    LEVEL_0_RULES: "",
}


def rules_version() -> int:
    """The version in force. A cache of parsed or bound text needs it in its key."""
    return _version.get()


def uses_old_rules() -> bool:
    """Whether expressions are bound under version 1."""
    return _version.get() == LEVEL_0_RULES


def needs_level_2(feature: str) -> None:
    """Declare that feature level 1 rejects the statement. `feature` is the subject of the error message.

    Raises:
        NotSupportedError: the statement is DDL that is logged under an earlier version.
    """
    if _version.get() < LEVEL_2_RULES:
        if (use := _level_use.get()) is not None:
            use.needed_by = use.needed_by or feature
        message = f"{feature} requires feature level 2 on every member of the cluster"
        raise NotSupportedError(message, hint="Run the statement again on an upgraded node.")


def follows_level_2() -> bool:
    """Whether to take the current behaviour where feature level 1 accepts a statement with another outcome."""
    prefer_level_2()
    return _version.get() == LEVEL_2_RULES


def prefer_level_2() -> None:
    """Declare that `follows_level_2` may decide a later step, which depends on rows or on the values of a sequence."""
    if (use := _level_use.get()) is not None:
        use.differs = True


def level_use(work: Callable[[], object]) -> LevelUse:
    """Try `work` under the rules of feature level 1, and return what it asked about level 2."""
    use = LevelUse()
    token = _level_use.set(use)
    try:
        with rules(LEVEL_1_RULES), suppress(Error):
            work()
    finally:
        _level_use.reset(token)
    return use


@contextmanager
def rules(version: int) -> Iterator[None]:
    """Parse, bind and apply statements under a version."""
    token = _version.set(version)
    try:
        yield
    finally:
        _version.reset(token)


def old_rules(wanted: bool) -> AbstractContextManager[None]:
    """Bind expressions under version 1 if `wanted`, and otherwise under the current version."""
    return rules(LEVEL_0_RULES if wanted else LEVEL_2_RULES)


def under_rules(version: int, function: Callable[[Any], T], row: Any) -> T:
    """Call a compiled expression under a version. Some functions select their version at run time."""
    context = copy_context()
    context.run(_version.set, version)
    return context.run(function, row)


def bind_stored(bind: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call `bind` for a stored definition, under version 1 if the version in force rejects the definition."""
    try:
        return bind(*arguments, **options)
    except Error:
        if not uses_old_rules():
            with old_rules(True), suppress(Error):
                return bind(*arguments, **options)
        raise


def marked(text: str, version: int = LEVEL_2_RULES) -> str:
    """A DDL statement as it is logged. A comment of the user's cannot pass for a mark."""
    return text + (" " if text.endswith("*/") else "") + _MARKS[version]


def under_rules_of(texts: Sequence[str], work: Callable[..., T], *arguments: Any, **options: Any) -> T:
    """Call `work`, which applies the logged DDL `texts`, under the rules that they were written under."""
    with rules(next(version for version, mark in _MARKS.items() if all(text.endswith(mark) for text in texts))):
        return work(*arguments, **options)
