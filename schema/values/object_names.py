"""The input and output of ``regclass`` and the other OID alias types (PostgreSQL's manual, section 8.19).

A value is an OID. Its text is the object's name, which depends on the dictionary and the search path. A session
therefore sets `current` while it runs. Without a session, the text is the number.
"""

from collections.abc import Callable
from contextvars import ContextVar, copy_context
from typing import Any, Final, Protocol

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.values.conversion import out_of_range


class Resolver(Protocol):
    """Translates between names and OIDs. `kind` is the name of an alias type."""

    def oid(self, kind: str, text: str) -> int: ...
    def name(self, kind: str, oid: int) -> str: ...
    def type_oid(self, t: Any) -> int: ...


ResolverSource = Callable[[], Resolver] | None
current: Final[ContextVar[ResolverSource]] = ContextVar("exdbsql_object_names", default=None)


def with_names[T](source: ResolverSource, work: Callable[..., T], *arguments: Any) -> T:
    """Call `work` with `source` as the value of `current`."""
    context = copy_context()
    context.run(current.set, source)
    return context.run(work, *arguments)


class NamedOid(str):
    """The form of a value in a result: the name, with the OID that the binary format needs."""

    oid: int


def is_oid_text(text: str) -> bool:
    """Whether an input is an OID, and not a name."""
    return text == "-" or (text.isascii() and text.isdigit())


def read_number(text: str) -> int:
    """The OID of a text for which `is_oid_text` holds. Raises DataError 22003."""
    digits = text.lstrip("-0") or "0"
    if len(digits) > 10 or int(digits) >= 2**32:
        raise out_of_range("oid")
    return int(digits)


def read_oid(kind: str, text: str | int) -> int:
    """The input function. It also accepts a value that has been read, as COPY passes it, and the form of a result."""
    if isinstance(text, int):
        return text
    if isinstance(text, NamedOid):
        return text.oid
    if (source := current.get()) is not None:
        return source().oid(kind, text)
    if not is_oid_text(text):
        raise NotSupportedError(f"a name as a value of type {kind} is not supported here", hint="Give the OID.")
    return read_number(text)


def oid_text(kind: str, value: int | str) -> str:
    """The output function. It also accepts the form of a result."""
    if isinstance(value, str):
        return str(value)
    source = current.get()
    return str(value) if source is None else source().name(kind, value)


def named_oid(kind: str, oid: int | str) -> str:
    """A value in the form of a result."""
    if isinstance(oid, str):
        return oid
    made = NamedOid(oid_text(kind, oid))
    made.oid = oid
    return made
