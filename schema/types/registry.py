"""The registry of built-in types.

To add a type, write a module with a tuple `TYPES` of `TypeDefinition` and list it in
:mod:`exdbsql.schema.types.sql_types`. The parser of type names, `SqlType`, the binary protocol and ``pg_type`` then know
it. Its casts, operators and functions go into :mod:`exdbsql.engine.query.functions.registry`.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.schema.errors import InternalError
from exdbsql.schema.values.conversion import Conversions


class Modifiers(Protocol):
    """The name and the parameters of a `SqlType`."""

    @property
    def name(self) -> str: ...
    @property
    def length(self) -> int | None: ...
    @property
    def precision(self) -> int | None: ...
    @property
    def scale(self) -> int | None: ...
    @property
    def fields(self) -> str | None: ...
    @property
    def trimmed(self) -> bool: ...


class BinaryForm(NamedTuple):
    """PostgreSQL's binary format of a value that is not NULL."""

    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]


@dataclass(frozen=True, slots=True)
class TypeDefinition:
    """A built-in type. The OIDs and the layout are PostgreSQL's, because clients rely on them.

    Attributes:
        name: the canonical name, such as ``integer``.
        short_name: ``pg_type.typname``, such as ``int4``.
        array_oid: 0 if there is no array type.
        length: ``typlen``.
        layout: the letters of ``typcategory``, ``typalign`` and ``typstorage``.
        conversions: makes the conversions for given parameters. None if the type only occurs in the catalogs and in
            routines. Its values are strings then.
        spellings: the words that name the type in SQL, if it takes no parameters.
        base: a type with the same values. The type converts implicitly wherever its base does, and the Python driver
            reports the base.
        binary: None if :mod:`exdbsql.common.binary_values` has the format.
        io_prefix: what the names of the input and output functions start with, if that is not `short_name`.
        element_oid: ``typelem`` of a vector type.
    """

    name: str
    short_name: str
    oid: int
    array_oid: int
    length: int
    layout: str
    conversions: Callable[[Modifiers], Conversions] | None = None
    spellings: tuple[str, ...] = ()
    base: str | None = None
    binary: BinaryForm | None = None
    io_prefix: str | None = None
    is_preferred: bool = False
    collation_oid: int = 0
    element_oid: int = 0

    @property
    def is_pseudo(self) -> bool:
        """Whether this is a pseudo-type, such as ``anyarray``."""
        return self.layout[0] in "PX"

    def io_function(self, suffix: str) -> str:
        """The name of the function ``in``, ``out``, ``recv`` or ``send``."""
        return (self.io_prefix or self.short_name) + suffix


class TypeRegistry:
    """The built-in types by canonical name, short name and SQL spelling."""

    def __init__(self) -> None:
        self.by_name: dict[str, TypeDefinition] = {}
        self.by_short_name: dict[str, TypeDefinition] = {}
        self.by_spelling: dict[str, TypeDefinition] = {}

    def register(self, definitions: Iterable[TypeDefinition]) -> None:
        """Add types. Raises InternalError if a name or an OID is taken."""
        for new in definitions:
            if new.name in self.by_name or any(new.oid in (old.oid, old.array_oid) for old in self):
                raise InternalError(f"type {new.name} or its OID {new.oid} is already registered")
            self.by_name[new.name] = self.by_short_name[new.short_name] = new
            self.by_spelling.update(dict.fromkeys(new.spellings, new))

    def __iter__(self) -> Iterator[TypeDefinition]:
        return iter(self.by_name.values())


TYPES: Final = TypeRegistry()
