"""`Jsonb`, the immutable Python class of jsonb values. Documents compare as in PostgreSQL.

Plain Python values cannot represent jsonb: ``True == 1``, dicts are neither sortable nor hashable, and None already
means SQL NULL. Rows store and return the same object. `Jsonb.value` returns a mutable copy. Reading needs no copy::

    document["name"]           # str, int, Decimal, bool or None for a scalar, a Jsonb for an object or an array
    document["tags"][0]; "name" in document; len(document); for key in document: ...
    document == {"name": "x"}  # equal to the dict or list that it was made from

Integers are `int`, and other numbers are `decimal.Decimal` with their scale. The last of duplicate keys wins. Keys sort
by length and then by bytes. U+0000 and lone surrogates are rejected. `MAX_DEPTH` limits the nesting.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import total_ordering
from itertools import repeat
from operator import attrgetter, is_
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError, DataError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.adaptation import adapt
from exdbsql.schema.values.conversion import mismatch
from exdbsql.schema.values.json_text import (
    MAX_DEPTH,
    check_text,
    number_of,
    ordered,
    parse_root,
    require_levels,
    too_deep,
    write,
    write_members,
)
from exdbsql.schema.values.numbers import format_double, integer_to_numeric

_MAX_INT_BITS = 65_536
"""Longer integers are kept as Decimal, whose conversion to text takes linear time."""

Layout = Mapping[str, int]
"""The position of each key of an object, in the order of the keys."""

NO_LAYOUT: Final[Layout] = {}
"""Marks a stored document that has kept its root."""

MISSING: Final = object()


@total_ordering
class Jsonb:
    """An immutable JSON document.

    ``Jsonb(value)`` takes dicts with text keys, lists, tuples, str, bool, int, float, Decimal, None, and Jsonb. Raises
    ProgrammingError 42804 for other classes, and DataError for values that JSON does not have (NaN, U+0000).
    """

    # `_root` is the root, or the members of a stored object as a tuple (:mod:`exdbsql.schema.values.document_sharing`).
    # It can become a tuple at any time, so each method reads it once. `_layout` is None until the document is stored.
    __slots__ = ("_layout", "_root")

    def __init__(self, value: object) -> None:
        self._root = _normal(value, MAX_DEPTH)
        self._layout: Any = None

    @classmethod
    def parse(cls, text: str) -> Jsonb:
        """Parse JSON text. Raises DataError 22P02, 22P05, 22003 or 54001."""
        return cls.of_root(parse_root(text))

    @classmethod
    def of_root(cls, root: Any) -> Jsonb:
        """Wrap a value in the form of `root` without validation. Its dicts must have been sorted by `ordered`."""
        made = cls.__new__(cls)
        made._root = root
        made._layout = None
        return made

    @classmethod
    def of_roots(cls, roots: Collection[Any], layout: Layout | None = None) -> list[Jsonb]:
        """Like `of_root`, for many. With a layout, each root is the tuple of a stored object's members."""
        documents: list[Any] = list(map(object.__new__, repeat(cls, len(roots))))
        for made, root in zip(documents, roots, strict=True):
            made._root = root
            made._layout = layout
        return documents

    def store_as(self, layout: Layout, root: Any) -> None:
        """Replace the representation by an identical root with `NO_LAYOUT`, or by the members for a layout."""
        if self._layout is None:  # another thread may have stored it
            self._layout = layout
            self._root = root

    @property
    def root(self) -> Any:
        """The inner representation, for operators: dict, list, str, bool, int, Decimal or None.

        The value is shared with the database. Do not modify it or return it to the application.
        """
        root = self._root
        return dict(zip(self._layout, root)) if type(root) is tuple else root  # noqa: B905  the argument is slow

    @property
    def is_scalar(self) -> bool:
        """Whether the document is neither an object nor an array."""
        return not isinstance(self._root, (tuple, dict, list))

    def member(self, key: str) -> Any:
        """For operators: the node under a key of an object, or `MISSING`. It is faster than a lookup in `root`."""
        root = self._root
        if type(root) is tuple:
            at = self._layout.get(key)
            return MISSING if at is None else root[at]
        return root.get(key, MISSING) if type(root) is dict else MISSING

    def members(self) -> tuple[Collection[str], Collection[Any]] | None:
        """For operators: the keys and the nodes of an object, or None for any other document."""
        root = self._root
        return (self._layout, root) if type(root) is tuple else (root, root.values()) if type(root) is dict else None

    @property
    def value(self) -> Any:
        """The document as plain Python values, a copy: dict, list, str, bool, int, Decimal or None."""
        return _copy(self.root)

    def __getitem__(self, key: str | int) -> Any:
        """Member or element: a scalar as it is, an object or array as a Jsonb. Raises KeyError, IndexError, TypeError."""
        root = self._root
        if isinstance(root, (tuple, dict, list)):
            place = self._layout[key] if type(root) is tuple else key
            return _handed_out(root[place])  # type: ignore[index]  # a key of the wrong kind raises TypeError
        raise TypeError(f"a JSON {_kind(root)} has no members")

    def __iter__(self) -> Iterator[Any]:
        """The keys of an object; the elements of an array as `__getitem__` gives them."""
        root = self.root
        if isinstance(root, dict):
            return iter(tuple(root))
        if isinstance(root, list):
            return iter([_handed_out(element) for element in root])
        raise TypeError(f"a JSON {_kind(root)} has no members")

    def __len__(self) -> int:
        """Members of an object, elements of an array, characters of a string."""
        root = self._root
        if isinstance(root, (tuple, dict, list, str)):
            return len(root)
        raise TypeError(f"a JSON {_kind(root)} has no length")

    def __contains__(self, item: object) -> bool:
        """Whether an object has the key, or an array an element equal to `item`."""
        root = self.root
        if isinstance(root, dict):
            return item in root
        return isinstance(root, list) and Jsonb(item) in map(Jsonb.of_root, root)

    def __bool__(self) -> bool:
        """As of the plain Python value."""
        return bool(self._root)

    def get(self, key: str, default: Any = None) -> Any:
        """The member `key` of an object, or `default`."""
        node = self.member(key)
        return default if node is MISSING else _handed_out(node)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Jsonb):
            if type(self._root) is str:
                return bool(self._root == other._root)
            return other is self or self.sort_key() == other.sort_key()
        if isinstance(other, (dict, list)):
            try:
                return self.sort_key() == Jsonb(other).sort_key()
            except DatabaseError:  # no JSON
                return False
        return NotImplemented

    def __lt__(self, other: object) -> bool:
        return self.sort_key() < other.sort_key() if isinstance(other, Jsonb) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.sort_key())

    def sort_key(self) -> tuple[Any, ...]:
        """Plain values that compare as this value does."""
        root = self._root
        if type(root) is tuple:
            return _object_key(self._layout, root)
        # For historical reasons PostgreSQL sorts an empty array at the top before everything.
        return (-1,) if root == [] else _order_key(root)

    def __str__(self) -> str:
        """PostgreSQL's text output, e.g. ``{"a": [1, null]}``."""
        root = self._root
        return write_members(self._layout, root) if type(root) is tuple else write(root)

    def __repr__(self) -> str:
        return f"Jsonb.parse({str(self)!r})"

    def __reduce__(self) -> tuple[object, ...]:
        return Jsonb.parse, (str(self),)


def member_columns(documents: Sequence[Jsonb]) -> tuple[Layout, list[tuple[Any, ...]]] | None:
    """Return the layout and a column for each key, if all documents are stored objects that share their layout."""
    roots = list(map(attrgetter("_root"), documents))  # before the layouts: that of a tuple is final
    if set(map(type, roots)) != {tuple}:
        return None
    layout = documents[0]._layout
    if not all(map(is_, map(attrgetter("_layout"), documents), repeat(layout))):
        return None
    return layout, list(zip(*roots, strict=True))


def _handed_out(node: Any) -> Any:
    return Jsonb.of_root(node) if isinstance(node, (dict, list)) else node


def _copy(node: Any) -> Any:
    if isinstance(node, dict):
        return {key: _copy(member) for key, member in yielding(node.items())}
    return [_copy(element) for element in yielding(node)] if isinstance(node, list) else node


def _kind(node: Any) -> str:
    if node is None:
        return "null"
    for python_class, name in ((bool, "boolean"), (str, "string"), (list, "array"), (dict, "object")):
        if isinstance(node, python_class):
            return name
    return "number"


def kind(document: Jsonb) -> str:
    """``jsonb_typeof``: object, array, string, number, boolean or null."""
    return "object" if document.members() else _kind(document.root)


def _order_key(node: Any) -> tuple[Any, ...]:
    """Null < string < number < boolean < array < object; then fewer elements first; then element by element."""
    if isinstance(node, str):
        return (1, node)
    if node is None:
        return (0,)
    if isinstance(node, bool):
        return (3, node)
    if isinstance(node, list):
        return (4, len(node), *map(_order_key, yielding(node)))
    if isinstance(node, dict):
        return _object_key(node, node.values())
    return (2, node)


def _object_key(keys: Collection[str], members: Collection[Any]) -> tuple[Any, ...]:
    flat: list[Any] = [5, len(keys)]
    for pair in zip(yielding(keys), map(_order_key, members)):  # noqa: B905  the argument is slow
        flat += pair
    return tuple(flat)


def _normal(value: object, depth: int) -> Any:
    """A root for a Python value that may have `depth` more levels."""
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, Jsonb):
        root = value.root
        require_levels(root, depth)
        return root
    if isinstance(value, str):
        return check_text(str.__str__(value))
    if isinstance(value, int):
        return int(value) if value.bit_length() <= _MAX_INT_BITS else integer_to_numeric(value)
    if isinstance(value, (float, Decimal)):
        text = format_double(float(value)) if isinstance(value, float) else str(value)
        if not Decimal(text).is_finite():
            raise DataError(f"{text} is not a valid JSON number", sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION)
        return number_of(text)
    if not isinstance(value, (dict, list, tuple)) and (adapted := adapt(value)) is not value:
        return _normal(adapted, depth)
    if depth == 0:
        raise too_deep()
    if isinstance(value, (list, tuple)):
        return [_normal(element, depth - 1) for element in yielding(value)]
    if isinstance(value, Mapping):
        return ordered((_key(key), _normal(member, depth - 1)) for key, member in yielding(value.items()))
    raise mismatch("jsonb", value)


def _key(key: object) -> str:
    if isinstance(key, str):
        return check_text(str.__str__(key))
    if isinstance(adapted := adapt(key), str):
        return check_text(adapted)
    problem = mismatch("jsonb", key)
    problem.hint = "The keys of a JSON object must be strings."
    raise problem
