"""Traversal and comparison of syntax trees, without recursion."""

from collections.abc import Callable, Iterator
from dataclasses import fields
from typing import Any, Final

from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.nodes import Node

_POSITIONS: Final = ("start", "end", "value_end", "is_parenthesized")
_SKIPPED: Final = (*_POSITIONS, "loose")
_CONTENT: Final = {
    kind: tuple(field.name for field in fields(kind) if field.name not in _SKIPPED)
    for kind in vars(nodes).values()
    if isinstance(kind, type) and issubclass(kind, Node)
}


def children(node: Node) -> list[Node]:
    """The nodes directly below a node, in the order of its fields."""
    found: list[Node] = []
    for name in _CONTENT[type(node)]:
        value = getattr(node, name)
        if isinstance(value, Node):
            found.append(value)
        elif value and isinstance(value, (list, tuple)):
            found += [item for item in value if isinstance(item, Node)]
    return found


def walk(root: Node, enter: Callable[[Node], bool] | None = None) -> Iterator[Node]:
    """All nodes of a tree, parents first. A node for which `enter` is false is yielded without its children."""
    todo = [root]
    while todo:
        node = todo.pop()
        yield node
        if enter is None or enter(node):
            todo += reversed(children(node))


def find_all[N: Node](root: Node, kind: type[N]) -> Iterator[N]:
    """The nodes of one class in a tree."""
    return (node for node in walk(root) if isinstance(node, kind))


def leftmost(node: Node) -> int:
    """The offset at which the text of a node begins, not counting opening parentheses."""
    return min(part.start for part in walk(node))


def same(first: Node, second: Node) -> bool:
    """Whether two trees say the same. Constants are compared by their text."""
    todo: list[tuple[Any, Any]] = [(first, second)]
    while todo:
        a, b = todo.pop()
        if isinstance(a, Node) and type(a) is type(b):
            todo += [(getattr(a, name), getattr(b, name)) for name in _CONTENT[type(a)]]
        elif isinstance(a, (list, tuple)) and isinstance(b, (list, tuple)) and len(a) == len(b):
            todo += zip(a, b, strict=True)
        elif a != b:
            return False
    return True
