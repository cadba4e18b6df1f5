"""The registry of built-in types.

To add a type, write a module ``types`` with a tuple `TYPES` of `TypeDefinition` in a folder of
:mod:`exdbsql.extensions`, and list all its names in the folder's manifest. The parser of type names, `SqlType`, the
codec, both protocols and ``pg_type`` then know it. Its casts, operators and functions go into
:mod:`exdbsql.engine.query.functions.registry`.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import chain
from threading import RLock
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.schema.errors import InternalError
from exdbsql.schema.extensions.manifests import Manifest, manifests
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.values.conversion import Conversions

Size = int | Callable[[Any], int]
"""The bytes of every value with all its parts, or a function that estimates them for a value that is not NULL.

The result must never change for a value, because a deletion subtracts it from the size of the table.
"""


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
    """PostgreSQL's binary format of a value that is not NULL. If it `has_text`, both functions accept an `encoding`."""

    encode: Callable[..., bytes]
    decode: Callable[..., Any]
    has_text: bool = False

    @staticmethod
    def versioned_text(read: Callable[[str], Any]) -> BinaryForm:
        """The format in which the version number 1 precedes the text."""

        def decode(data: bytes, encoding: str = "utf-8") -> Any:
            if not data.startswith(b"\1"):
                raise ValueError(data[:1])
            return read(data[1:].decode(encoding))

        return BinaryForm(lambda value, encoding="utf-8": b"\1" + str(value).encode(encoding), decode, has_text=True)


class LengthModifier(NamedTuple):
    """The number in parentheses after a type's name. It becomes `SqlType.length`, and it is the type's typmod.

    Attributes:
        maximum: the smallest length is 1.
        default: the length if the unquoted name has none.
        resize: fits a value to a length in an explicit cast. Without it, a cast checks as an assignment does.
    """

    maximum: int
    default: int | None = None
    resize: Callable[[Any, int], Any] | None = None


class Subscripts(NamedTuple):
    """``value[key]`` for a type that is no array.

    Attributes:
        get: takes a value and a key, which are not NULL.
        assign: takes the old value, the key and the new element, which may all be NULL, and returns the new value.
        key, element: the names of their types.
    """

    get: Callable[[Any, Any], Any]
    assign: Callable[[Any, Any, Any], Any]
    key: str = "text"
    element: str = "text"


class ArrowForm(NamedTuple):
    """A type's column in Arrow and Parquet. The type's `coerce` must accept what such a column holds.

    Attributes:
        data_type: makes the Arrow type, given the module ``pyarrow``.
        convert: converts a value, or the result of its `to_python`, to one that ``pyarrow.array`` accepts.
    """

    data_type: Callable[[Any], Any]
    convert: Callable[[Any], Any]


@lazy_dataclass(frozen=True)
class TypeDefinition:
    """A built-in type. The OIDs and the layout are PostgreSQL's, because clients rely on them.

    Attributes:
        name: the canonical name, such as ``integer``.
        short_name: ``pg_type.typname``, such as ``int4``.
        array_oid: 0 if there is no array type.
        length: ``typlen``.
        layout: the letters of ``typcategory``, ``typalign`` and ``typstorage``.
        size: the memory that a value takes. Every limit on memory relies on it.
        conversions: makes the conversions for given parameters. None if the type only occurs in the catalogs and in
            routines. Its values are strings then.
        spellings: the words that name the type in SQL, if it takes no parameters.
        base: a type with the same values. The type converts implicitly wherever its base does, and the Python driver
            reports the base.
        binary: None if :mod:`exdbsql.common.binary_values` has the format.
        io_prefix: what the names of the input and output functions start with, if that is not `short_name`.
        element_oid: ``typelem`` of a vector type.
        modifier: None if the type takes no length.
        has_order: False if values can be neither sorted nor compared for equality.
        accepts: the Python classes of parameters that `coerce` converts where the context asks for this type.
        arrow: None if Arrow gets the text.
        subtype: the name of the type of a range's bounds, or of a multirange's ranges.
        delimiter: ``typdelim``, which separates the elements in the text of an array.
    """

    name: str
    short_name: str
    oid: int
    array_oid: int
    length: int
    layout: str
    size: Size
    conversions: Callable[[Modifiers], Conversions] | None = None
    spellings: tuple[str, ...] = ()
    base: str | None = None
    binary: BinaryForm | None = None
    io_prefix: str | None = None
    is_preferred: bool = False
    collation_oid: int = 0
    element_oid: int = 0
    modifier: LengthModifier | None = None
    has_order: bool = True
    accepts: tuple[type, ...] = ()
    arrow: ArrowForm | None = None
    subtype: str | None = None
    subscripts: Subscripts | None = None
    delimiter: str = ","

    @property
    def is_pseudo(self) -> bool:
        """Whether this is a pseudo-type, such as ``anyarray``."""
        return self.layout[0] in "PX"

    def io_function(self, suffix: str) -> str:
        """The name of the function ``in``, ``out``, ``recv`` or ``send``."""
        return (self.io_prefix or self.short_name) + suffix


class _Index(dict[str, TypeDefinition]):
    """Definitions by one kind of name. A lookup loads the folder whose manifest lists the name."""

    def __init__(self, load: Callable[[str], None]) -> None:
        self._load = load

    def __missing__(self, name: str) -> TypeDefinition:
        if name not in self:
            raise KeyError(name)
        return self[name]

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self.get(name) is not None

    def get(self, name: str, default: Any = None) -> Any:
        found = dict.get(self, name)
        if found is None:
            self._load(name)
            found = dict.get(self, name, default)
        return found


class TypeRegistry:
    """The types by canonical name, short name and SQL spelling. Iteration loads the types of all folders."""

    def __init__(self) -> None:
        self.by_name = _Index(self._load_named)
        self.by_short_name = _Index(self._load_named)
        self.by_spelling = _Index(self._load_named)
        self._by_oid: dict[int, TypeDefinition] = {}
        self._by_folder: dict[str, tuple[TypeDefinition, ...]] = {"": ()}
        self._core_names: set[str] = set()
        self._lock = RLock()

    def register(self, definitions: Iterable[TypeDefinition], folder: str = "") -> None:
        """Add types. Raises InternalError if a name or an OID is taken."""
        added = tuple(definitions)
        for new in added:
            if new.name in self.by_name.keys() or new.oid in self._by_oid or new.array_oid in self._by_oid:  # noqa: SIM118 - no load
                raise InternalError(f"type {new.name} or its OID {new.oid} is already registered")
            self._by_oid.update({oid: new for oid in (new.oid, new.array_oid) if oid})
            self.by_name[new.name] = self.by_short_name[new.short_name] = new
            self.by_spelling.update(dict.fromkeys(new.spellings, new))
        if not folder:
            self._core_names.update(new.name for new in added)
        self._by_folder[folder] = self._by_folder.get(folder, ()) + added

    def load(self, manifest: Manifest) -> tuple[TypeDefinition, ...]:
        """The types of a folder, which are registered on the first call."""
        if manifest.package not in self._by_folder:
            definitions = manifest.load("types", "TYPES") or ()
            with self._lock:
                if manifest.package not in self._by_folder:
                    self.register(definitions, manifest.package)
        return self._by_folder[manifest.package]

    def of(self, manifest: Manifest | None) -> tuple[TypeDefinition, ...]:
        """The types of a folder, or the core types for None."""
        return self._by_folder[""] if manifest is None else self.load(manifest)

    def by_oid(self, oid: int) -> TypeDefinition | None:
        """The type that has this OID, or whose array type has it. An unknown OID loads all folders."""
        return self._by_oid.get(oid) or next((one for one in self if oid and oid in (one.oid, one.array_oid)), None)

    def in_folder(self, name: str) -> TypeDefinition | None:
        """The type of this canonical name if a folder provides it. Its values are then of the class `TypedValue`."""
        return None if name in self._core_names or name not in _manifests_by_type() else self.by_name.get(name)

    def _load_named(self, name: str) -> None:
        if (manifest := _manifests_by_type().get(name)) is not None:
            self.load(manifest)
        elif name.endswith((":range", ":multirange")):  # See `range_types`. These are not listed, and have no spelling.
            for one in _manifests_by_type()["numrange"].load("user_types", "shared_definitions")(
                name.partition(":")[0]
            ):
                self.by_name[one.name] = self.by_short_name[one.name] = one

    def __iter__(self) -> Iterator[TypeDefinition]:
        return chain(self._by_folder[""], *map(self.load, manifests()))


@cache
def _manifests_by_type() -> dict[str, Manifest]:
    return {name: manifest for manifest in manifests() for name in manifest.types}


TYPES: Final = TypeRegistry()
