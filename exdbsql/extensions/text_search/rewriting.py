"""``ts_rewrite`` (PostgreSQL's manual, section 12.4.2.1).

Chains of AND and of OR become one node with sorted operands, so a target matches any subset of them in any order.
"""

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from exdbsql.extensions.text_search.tsquery import AND, NOT, OR, Node, Operand, TsQuery, lexeme_order
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError

MAX_DEPTH: Final = 100


class _Tree(NamedTuple):
    """A node with its operands from right to left. Trees with the same `key` match."""

    node: Node
    children: "list[_Tree]"
    key: Any


def _tree(query: TsQuery) -> _Tree:
    stack: list[tuple[Node, list[Any], int]] = []  # a node, its operands and its depth
    for node in query.nodes:
        operands = [stack.pop() for _ in range(0 if isinstance(node, Operand) else 1 if node == NOT else 2)]
        parts = [one if one[0] == node and node in (AND, OR) else (node, [one], one[2] + 1) for one in operands]
        depth, children = max((part[2] for part in parts), default=0), parts.pop()[1] if parts else []
        children[:0] = parts[0][1] if parts else ()
        if depth > MAX_DEPTH:
            message = f"ts_rewrite supports at most {MAX_DEPTH} levels of operators"
            raise DataError(message, sqlstate=sqlstate.STATEMENT_TOO_COMPLEX)
        stack.append((node, children, depth))
    return _sorted(stack[0])


def _sorted(subtree: tuple[Node, list[Any], int]) -> _Tree:
    return _node(subtree[0], list(map(_sorted, subtree[1])))


def _node(node: Node, children: list[_Tree]) -> _Tree:
    if isinstance(node, Operand):
        return _Tree(node, [], (0, lexeme_order(node.lexeme)))
    if node in (AND, OR):
        children.sort(key=lambda child: child.key)
    return _Tree(node, children, (-node.code, -len(children), [child.key for child in children], -node.distance))


def _as_written(query: TsQuery) -> _Tree | None:
    """A replacement keeps its form. Its nodes take the place of the operands, so the search does not enter it."""
    if not query.nodes:
        return None
    root = query.nodes[-1]
    key = _tree(query).key if isinstance(root, Operand) else _binary_key(query)
    return _Tree(root, [_Tree(node, [], None) for node in query.nodes[:-1]], key)


def _binary_key(query: TsQuery) -> Any:
    keys: list[Any] = []
    for node in query.nodes:
        if isinstance(node, Operand):
            keys.append((0, lexeme_order(node.lexeme)))
        else:
            operands = [keys.pop() for _ in range(1 if node == NOT else 2)]
            keys.append((-node.code, -len(operands), operands, -node.distance))
    return keys[0]


def _replaced(tree: _Tree, target: _Tree, replacement: _Tree | None) -> _Tree | None:
    if tree.key == target.key:
        return replacement
    if not tree.children:
        return tree
    children = tree.children
    if tree.node == target.node and tree.node in (AND, OR):
        wanted, others = [child.key for child in reversed(target.children)], []
        for child in children:
            if wanted and child.key == wanted[-1]:
                wanted.pop()
            else:
                others.append(child)
        if not wanted:
            children = _node(tree.node, others + ([replacement] if replacement else [])).children
    kept = [new for old in children if (new := old if old is replacement else _replaced(old, target, replacement))]
    return tree._replace(children=kept) if len(kept) > (tree.node != NOT) else kept[0] if kept else None


def _postfix(tree: _Tree) -> Iterator[Node]:
    children = tree.children
    if children and children[0].key is None:
        yield from (child.node for child in children)
    else:  # PostgreSQL pairs the first two operands, and moves the last one to the second place.
        order = [*children[:2], *children[:1:-1]]
        for child in reversed(order):
            yield from _postfix(child)
        yield from [tree.node] * (len(children) - 2)
    yield tree.node


def rewrite(query: TsQuery, target: TsQuery, replacement: TsQuery) -> TsQuery:
    """Replace each occurrence of `target`. An empty replacement removes it."""
    if not query.nodes or not target.nodes:
        return query
    tree = _replaced(_tree(query), _tree(target), _as_written(replacement))
    return TsQuery(_postfix(tree) if tree else ())
