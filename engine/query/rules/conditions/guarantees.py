"""Finds the conditions that all rows of a stream meet. Those on the nullable side of an outer join do not count."""

from collections.abc import Callable
from collections.abc import Set as AbstractSet
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Expr, conjuncts
from exdbsql.engine.query.ir.plan import Filter, Join, Plan, ProjectSet, Scan, Window, used_rels
from exdbsql.schema.threads.recursion import recursive


@recursive
def guaranteed(stream: Plan) -> list[Expr]:
    """The conditions that hold for all rows of a stream."""
    match stream:
        case Scan():
            return [*stream.filters, *stream.ensured]
        case Filter():
            return [*guaranteed(stream.child), *stream.conditions]
        case Join(kind="inner"):
            return [*guaranteed(stream.left), *guaranteed(stream.right), *stream.conditions]
        case Join(kind="left", left=child) | ProjectSet(child=child) | Window(child=child):
            return guaranteed(child)
    return []


@recursive
def map_relations(stream: Plan, known: list[Expr], change: Callable[[Plan, list[Expr]], Plan]) -> Plan:
    """Apply `change` to each relation of a FROM clause. A relation includes the filter directly above it.

    Only the rows that meet the `known` conditions matter. `change` gets the conditions that apply to its relation.
    """
    match stream:
        case Filter(is_one_time=True) | Filter(child=Filter() | Join()):
            child = map_relations(stream.child, known, change)
            return stream if child is stream.child else replace(stream, child=child)
        case Join(left=left, right=right):
            of_left = of_right = known
            if stream.kind == "left":
                of_right = [*known, *stream.conditions, *guaranteed(right)]
            elif stream.kind == "full":
                of_left, of_right = guaranteed(left), guaranteed(right)
            left, right = map_relations(left, of_left, change), map_relations(right, of_right, change)
            return stream if left is stream.left and right is stream.right else replace(stream, left=left, right=right)
    return change(stream, known)


def without_conditions_on(stream: Plan, outer: AbstractSet[int], taken: list[Expr]) -> Plan:
    """Move the conditions on `outer` that all rows of a stream meet to `taken`."""
    return without_conditions(stream, lambda part: not used_rels(part).isdisjoint(outer), taken)


@recursive
def without_conditions(stream: Plan, is_taken: Callable[[Expr], bool], taken: list[Expr]) -> Plan:
    """Like `without_conditions_on`, for any choice of conditions."""

    def local(conditions: tuple[Expr, ...]) -> tuple[Expr, ...]:
        kept: list[Expr] = []
        for part in (part for condition in conditions for part in conjuncts(condition)):
            (taken if is_taken(part) else kept).append(part)
        return tuple(kept)

    match stream:
        case Scan():
            return replace(stream, filters=local(stream.filters))
        case Filter():
            child, conditions = without_conditions(stream.child, is_taken, taken), local(stream.conditions)
            return replace(stream, child=child, conditions=conditions) if conditions else child
        case Join(kind="inner"):
            left, right = (
                without_conditions(stream.left, is_taken, taken),
                without_conditions(stream.right, is_taken, taken),
            )
            return replace(stream, left=left, right=right, conditions=local(stream.conditions))
        case Join(kind="left"):
            return replace(stream, left=without_conditions(stream.left, is_taken, taken))
    return stream
