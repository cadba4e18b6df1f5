"""Makes stored jsonb documents compact.

The objects of a column usually have the same keys. A stored object therefore keeps only a tuple of its members, and
shares a *layout* that has the position of each key. Nested objects and arrays stay dicts and lists. Short strings,
numbers and small nested values are shared between documents.

A document is changed in place, because many rows may hold it. Each change replaces a part by an identical one, so a
concurrent reader sees no difference.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from decimal import Decimal
from itertools import repeat
from typing import Any, Final

from exdbsql.schema.memory.gc_untracking import untrack, untrack_each
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.jsonb import NO_LAYOUT, Jsonb, Layout

MOST_MEMBERS: Final = 64
"""A larger object stays a dict."""
LONGEST_KEY: Final = 200
"""A value whose `exact_key` is longer is not shared."""

_LONGEST_STRING: Final = 64
_MOST_LAYOUTS: Final = 512
_MOST_PARTS: Final = 16_384
_DEEPEST: Final = 8
_FEW: Final = 4


def exact_key(node: Any) -> str | None:
    """Return a text that only identical nodes have, or None if the node is large. 1, 1.0 and true differ."""
    try:
        key = repr(node)
    except ValueError:  # an integer of thousands of digits
        return None
    return key if len(key) <= LONGEST_KEY else None


class DocumentSharing:
    """The layouts and parts that the documents of one column share. Each pool starts anew when it is full."""

    __slots__ = ("_layouts", "_parts")

    def __init__(self) -> None:
        self._layouts: dict[tuple[str, ...], Layout] = {}
        self._parts: dict[Any, Any] = {}  # a string or integer under itself, anything else under ``(exact_key,)``

    def compact(self, document: Jsonb) -> None:
        """Make a document compact, and hide it from the garbage collector."""
        root = document.root
        untrack(document)
        self._limit_parts()
        if type(root) is dict and (layout := self._layouts.get(tuple(root))):
            members = tuple([self._shared(node, 1) for node in root.values()])
            untrack(members)
            document.store_as(layout, members)
            return
        if type(root) is dict:
            self._new_layout(root)
        document.store_as(NO_LAYOUT, self._container(root, 0) if type(root) in (dict, list) else root)

    def compact_objects(self, documents: Iterable[Any]) -> None:
        """Like `compact`, key by key. It takes only objects that have a layout and are not stored yet."""
        groups: defaultdict[tuple[str, ...], list[Any]] = defaultdict(list)
        for document in documents:
            if type(document) is Jsonb and document._layout is None and type(root := document._root) is dict:
                groups[tuple(root)] += document, root
        for keys, group in groups.items():
            if len(group) >= 2 * _FEW and (layout := self._layouts.get(keys)):
                self._limit_parts()
                self._store_all(group[::2], group[1::2], layout)

    def objects(self, keys: tuple[str, ...], columns: list[Sequence[Any]]) -> list[Jsonb]:
        """Make compact objects from their keys and a column of members for each key."""
        layout = self._layouts.get(keys)
        if layout is None:
            layout = self._new_layout(keys)
        if len(layout) != len(columns):
            raise ValueError("an object has repeated keys, or too many")
        self._limit_parts()
        all_members = list(zip(*map(self._column, columns), strict=True))
        documents = Jsonb.of_roots(all_members, layout)
        _untrack_members(all_members)
        return documents

    def _store_all(self, documents: list[Jsonb], roots: list[dict[str, Any]], layout: Layout) -> None:
        columns = zip(*map(dict.values, roots), strict=True)
        all_members = list(zip(*map(self._column, columns), strict=True))
        for document, members in zip(documents, all_members, strict=True):
            if document._layout is None:  # as `Jsonb.store_as`
                document._layout = layout
                document._root = members
        _untrack_members(all_members)
        untrack_each(documents)

    def _column(self, nodes: Sequence[Any]) -> Iterable[Any]:
        kinds = set(map(type, nodes))
        if kinds == {int} or (kinds == {str} and max(map(len, nodes)) <= _LONGEST_STRING):
            return map(self._parts.setdefault, nodes, nodes)
        return nodes if kinds == {bool} else map(self._shared, nodes, repeat(1))

    def _limit_parts(self) -> None:
        if len(self._parts) > _MOST_PARTS:
            self._parts.clear()

    def _new_layout(self, keys: Collection[str]) -> Layout:
        """Prepare a layout for the next object with these keys. One that no other object uses would waste memory."""
        layout = {key: at for at, key in enumerate(keys)} if len(keys) <= MOST_MEMBERS else NO_LAYOUT
        if layout and sum(map(len, keys)) <= MOST_MEMBERS * _LONGEST_STRING:
            if len(self._layouts) >= _MOST_LAYOUTS:
                self._layouts.clear()
            self._layouts[tuple(keys)] = layout
        return layout

    def _shared(self, node: Any, depth: int) -> Any:
        kind, parts = type(node), self._parts
        if kind is int or (kind is str and len(node) <= _LONGEST_STRING):
            return parts.setdefault(node, node)
        if kind is Decimal:
            untrack(node)
            return parts.setdefault((key,), node) if (key := exact_key(node)) else node
        if (kind is not dict and kind is not list) or depth > _DEEPEST:
            return node
        if len(node) > MOST_MEMBERS or depth > 1 or (key := exact_key(node)) is None:
            return self._container(node, depth)
        found = parts.get((key,))
        return parts.setdefault((key,), self._container(node, depth)) if found is None else found

    def _container(self, node: Any, depth: int) -> Any:
        """Share the contents of an object or array. It is copied only if its keys are not yet the shared ones."""
        self._limit_parts()
        if type(node) is dict:
            keys = list(map(self._parts.setdefault, node, node)) if _has_short_keys(node) else ()
            if any(shared is not key for shared, key in zip(keys, node, strict=False)):
                node = dict(zip(keys, node.values(), strict=True))
        for place, member in yielding(node.items() if type(node) is dict else enumerate(node)):
            if (shared := self._shared(member, depth + 1)) is not member:
                node[place] = shared
        untrack(node)
        return node


def _untrack_members(all_members: list[tuple[Any, ...]]) -> None:
    if any(type(node) in (dict, list, Decimal) for node in all_members[0]):  # the collector untracks other tuples
        untrack_each(all_members)


def _has_short_keys(node: dict[str, Any]) -> bool:
    return len(node) <= MOST_MEMBERS and sum(map(len, node)) <= len(node) * _LONGEST_STRING
