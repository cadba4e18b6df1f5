"""Runs a statement with the plan that suits its values and the present contents of its tables.

1. Planning records its `questions`. The first plan of a statement is right for all values.
2. Before each execution, the statement answers these questions and rounds the answers to classes.
3. If these answers are new, the statement is planned again with the values of that execution. The new *variant* may ask
   further questions, so the variants are the leaves of a decision tree. Equal plans share their code.
4. In a full tree, new answers are a *miss*. A miss runs the variant of similar answers. Without one, it runs a *fallback*
   that is right for all values, or is planned for this execution alone if the tables are large.
5. The tree starts over after many misses, because values and tables change. Each time it waits for more misses.

A variant has parameters where the first plan has them. It keeps no value of the execution that it was planned for.
Threads share a tree without a lock. Those that lack the same branch plan it in a `single_flight`.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from operator import eq
from typing import Any, Final

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.codegen.read_fast_path import ReadFastPath
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.questions import EXACT, UNANSWERED, Buffers, Execution, Question, rows_and_place, table_size
from exdbsql.engine.query.semantics.single_flight import single_flight
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

Run = Callable[[Any, tuple[Any, ...]], Any]
Asked = Mapping[Hashable, tuple[Question, Any]]

MOST_VARIANTS: Final = 24
_MOST_LEAVES: Final = 256
_LEAF_BYTES: Final = 300
_QUESTION_BYTES: Final = 3000
_FALLBACK_ROWS: Final = 30_000
"""Scanning so many rows takes about as long as planning."""
_MISSES_PER_LEAF: Final = (4, 16, 64)
"""When a full tree starts over for the first time, the second time, and later."""


@lazy_dataclass(eq=False)
class Variant:
    """One plan of a statement. `PreparedStatement` describes its forms."""

    bound: BoundStatement
    call: Run
    read: Lazy[ReadFastPath]
    stream: Lazy[Run]
    on_demand: Lazy[Run]
    spooling: Lazy[Run]
    size_bytes: int


Replan = Callable[[Execution | None, Sequence[Variant]], tuple[Variant, Asked] | None]
"""Plans an execution, and returns one of the given variants if that has the same plan. None if it cannot."""


class _Decision:
    """Some questions, and what follows from each combination of their rounded answers."""

    __slots__ = ("branches", "keys", "questions", "reads_session")

    def __init__(self, asked: Asked, variant: Variant) -> None:
        self.keys = tuple(asked)
        self.questions = [(question.ask, question.classes) for question, _ in asked.values()]
        self.reads_session = any(question.reads_session for question, _ in asked.values())
        answers = tuple(question.rounded(answer) for question, answer in asked.values())
        self.branches: dict[tuple[int | None, ...], Any] = {answers: variant}

    def answers(self, txn: Any, buffers: Buffers, values: Sequence[Any]) -> tuple[int | None, ...]:
        found: tuple[int | None, ...] = ()
        for ask, classes in self.questions:
            try:
                found += (classes[ask(txn, buffers, values).bit_length()],)
            except UNANSWERED:
                found += (None,)
        return found

    def nearest(self, answers: tuple[int | None, ...]) -> Any:
        """The closest branch whose estimates differ by at most one class, if any. Plans rely on the exact answers."""
        similar = list(self.branches.copy().items())
        for at, ((_, classes), answer) in enumerate(zip(self.questions, answers, strict=True)):
            allowed = (answer,) if answer is None or classes is EXACT else (answer - 1, answer, answer + 1)
            similar = [branch for branch in similar if branch[0][at] in allowed]
        return max(similar, key=lambda branch: sum(map(eq, branch[0], answers)))[1] if similar else None


class Variants:
    """The plans of one statement.

    Args:
        first: the plan that is right for all values.
        asked: its questions.
        stores: the statement's tables.
        replan: makes the other plans.
        make_room: is told the bytes of each addition.

    Attributes:
        plans: the distinct variants.
    """

    def __init__(
        self,
        first: Variant,
        asked: Asked,
        stores: Sequence[StoredTable],
        replan: Replan,
        make_room: Callable[[int], None],
    ) -> None:
        self._first, self._stores, self._replan, self._make_room = first, stores, replan, make_room
        self._root = _Decision(asked, first)
        self._may_read = True
        self._misses_per_leaf: tuple[int, ...] = _MISSES_PER_LEAF
        self._forget()

    def _forget(self) -> None:
        self.plans = [self._first]
        self._fallback: Variant | None = None
        self._leaves = self._misses = 0

    def call(self, txn: Any, values: tuple[Any, ...]) -> Any:
        """Run the statement."""
        return self.choose(txn, values).call(txn, values)

    def stream(self, txn: Any, values: tuple[Any, ...]) -> Any:
        """Run the streaming form. Return None if the variant has none."""
        run = self.choose(txn, values).stream.get()
        return run and run(txn, values)

    def on_demand(self, first: Run, txn: Any, values: tuple[Any, ...]) -> Any:
        """Run the form for an `OpenQuery`. `first` is that of the first plan."""
        return (self.choose(txn, values).on_demand.get() or first)(txn, values)

    def spooling(self, txn: Any, values: tuple[Any, ...]) -> Any:
        """Run the form whose result may be a file."""
        variant = self.choose(txn, values)
        return (variant.spooling.get() or variant.call)(txn, values)

    def read(
        self, bind: Callable[..., Any], literals: Any, parameters: Any, snapshot: int, own: Any, session: Any
    ) -> Any:
        """Run the fast path of a known variant, or return None. It has no transaction, so it never plans."""
        if not self._may_read or (values := bind(literals, parameters)) is None:
            return None
        node: Any = self._root
        while type(node) is _Decision:
            node = None if node.reads_session else node.branches.get(node.answers(None, own, values))
        if node is None or node.read.is_under_way():
            return None
        if (read := node.read.get()) is None:
            self._may_read = any(variant.read.is_under_way() or variant.read.get() for variant in self.plans)
            return None
        return read(literals, parameters, snapshot, own, session)

    def choose(self, txn: Any, values: tuple[Any, ...]) -> Variant:
        """The variant for an execution."""
        node: Any = self._root
        while type(node) is _Decision:
            node = node.branches.get(node.answers(txn, txn.by_table, values))
        return node or self._missing(Execution(txn, txn.by_table, values))

    def _missing(self, execution: Execution) -> Variant:
        if len(self.plans) >= MOST_VARIANTS or self._leaves >= _MOST_LEAVES:
            self._misses += 1
            if self._misses <= self._leaves * self._misses_per_leaf[0]:
                return self._substitute(execution)
            self._misses_per_leaf = self._misses_per_leaf[1:] or self._misses_per_leaf
            self._root.branches = {}
            self._forget()
        variant, branch = self._descend(execution)
        return variant or single_flight(branch, lambda: self._descend(execution)[0], partial(self._add, execution))

    def _descend(self, execution: Execution) -> tuple[Variant | None, Hashable]:
        """The variant for an execution, if the tree has it, and a key for the last branch of its path."""
        node: Any = self._root
        while type(node) is _Decision:
            decision, answers = node, node.answers(*execution)
            node = decision.branches.get(answers)
        return node, (id(decision), answers)

    def _add(self, execution: Execution) -> Variant:
        variant, asked = self._planned(execution)
        self._insert(variant, dict(asked), execution)
        return variant

    def _substitute(self, execution: Execution) -> Variant:
        """The plan for a miss."""
        node: Any = self._root
        while type(node) is _Decision:
            answers = node.answers(*execution)
            node = node.branches.get(answers) or node.nearest(answers)
        if isinstance(node, Variant):
            return node
        if sum(rows_and_place(table_size(store)(*execution))[0] for store in self._stores) >= _FALLBACK_ROWS:
            planned = self._replan(execution, self.plans)
            return planned[0] if planned else self._first
        return self._fallback or single_flight(id(self), lambda: self._fallback, self._add_fallback)

    def _add_fallback(self) -> Variant:
        fallback = self._fallback = self._planned(None)[0]
        return fallback

    def _planned(self, execution: Execution | None) -> tuple[Variant, Asked]:
        variant, asked = self._replan(execution, self.plans) or (self._first, {})
        if variant not in self.plans:
            self.plans.append(variant)
            self._may_read = True
            self._make_room(variant.size_bytes)
        return variant, asked

    def _insert(self, variant: Variant, asked: dict[Hashable, tuple[Question, Any]], execution: Execution) -> None:
        """Add a leaf, below a decision on those questions that its path lacks."""
        node: Any = self._root
        while type(node) is _Decision:
            branches, answers = node.branches, node.answers(*execution)
            for key, answer in zip(node.keys, answers, strict=True):
                if (own := asked.pop(key, None)) and own[0].rounded(own[1]) != answer:
                    return  # The answer has changed since planning.
            node = branches.get(answers)
        branches[answers] = _Decision(asked, variant) if asked else variant
        self._leaves += 1
        self._make_room(size_of_questions(asked))


def size_of_questions(asked: Asked) -> int:
    """The estimated bytes of a leaf with these questions."""
    return _LEAF_BYTES + _QUESTION_BYTES * len(asked)
