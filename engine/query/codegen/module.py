"""The state of a function being generated: globals, lines, identifiers and the frames of nested functions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import field
from typing import Any, Final

from exdbsql.engine.mvcc.base.generated_code import indented as indented  # noqa: PLC0414  # re-exported
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.codegen.namespace import Namespace
from exdbsql.engine.query.codegen.yield_points import with_yield_points
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.ir.setting_dependence import reads_settings
from exdbsql.engine.query.ir.volatility import called_routines
from exdbsql.engine.query.rules.pipelining import Pipelining
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass()
class Module(Namespace):
    """One generated function and what it refers to.

    Attributes:
        database: whose tables the function reads.
        slots: the parameters it uses.
        root: the frame of the function itself.
        clocks: the times that it uses: variables of :class:`~exdbsql.engine.query.ir.expressions.Clock`.
        of_dictionary: by variable, the global of each `PerDictionary` that it uses.
        numeric: whether it does arithmetic on numerics.
        folds: whether it may compute constants before its loops.
        defers: whether work waits for its first use (`deferral`).
        settings_may_change: whether that can happen while the function runs.
        deferred: the definitions of that work, which precede the lines of the root.
        subqueries: the source of each deferred subquery. Unlike `hoisted`, it is valid in the whole function.
        common_tables: the source of the rows of each uncorrelated common table expression.
        scanned: the tables of relations, as far as they are compiled.
        pipelined: the plan nodes that produce their rows on demand.
        reader: the variable through which it reads tables.
        reads_disk: whether its scans must not list a table.
        spills: whether its other nodes must not list their input either (`spilling`).
        below_locks: the identities of the nodes that cannot spill, because their rows may hold a recheck function.
        used_columns: the positions that a scan must decode, by relation. Other relations need all.
    """

    database: Catalog
    slots: set[int] = field(default_factory=set)
    root: Frame = field(init=False)
    clocks: set[str] = field(default_factory=set)
    of_dictionary: dict[str, str] = field(default_factory=dict)
    numeric: bool = False
    folds: bool = False
    defers: bool = False
    settings_may_change: bool = False
    deferred: list[list[str]] = field(default_factory=list)
    subqueries: dict[Any, str] = field(default_factory=dict)
    common_tables: dict[int, str] = field(default_factory=dict)
    hoisted: dict[Any, str] = field(default_factory=dict)
    scanned: dict[int, str] = field(default_factory=dict)
    pipelined: Pipelining = field(default_factory=Pipelining)
    reader: str = "txn"
    reads_disk: bool = False
    spills: bool = False
    below_locks: set[int] = field(default_factory=set)
    used_columns: dict[int, frozenset[int]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.root = Frame(self)

    def bind(self, label: str, value: Any) -> str:
        """As `Namespace.bind`. The identifier of a `PerDictionary` is a variable with its value for this run."""
        name = Namespace.bind(self, label, value)
        if type(value) is not PerDictionary:
            return name
        self.of_dictionary[variable := self.companion(name, "now")] = name
        return variable

    def calls_routine(self, value: Any) -> bool:
        """Whether a plan or an expression calls a routine of the dictionary."""
        return bool(self.database.dictionary.routines) and any(called_routines(value))

    def follows_settings(self, value: Any) -> bool:
        """Whether a change of settings may outdate the result of a plan or an expression within one run."""
        return self.settings_may_change and reads_settings(value)

    def temporary(self) -> str:
        """A name for a value inside an expression."""
        return self.name("v")

    def slot(self, number: int) -> str:
        """The variable of a parameter."""
        self.slots.add(number)
        return f"p{number}"

    def store(self, table: str) -> str:
        """The global name of a table."""
        store: StoredTable = self.database.table(table)
        return self.bind(f"table_{table}", store)

    def is_partitioned(self, table: str) -> bool:
        """Whether the rows of a table are in the stores of its leaves."""
        return self.database.dictionary.tables[table].partition_key is not None

    def hoist(self, key: object, label: str, code: Callable[[], str]) -> str:
        """The variable of a value that is computed before the loops. `code` is compiled once for each key."""
        if key not in self.hoisted:
            self.hoisted[key] = self.root.assign(label, code())
        return self.hoisted[key]


@lazy_dataclass()
class Frame:
    """The lines of one function, and its variables for relations and for columns (relation, position).

    `accumulator` is the variable that holds the intermediate result of a `Fold`.
    """

    module: Module
    lines: list[str] = field(default_factory=list)
    env: dict[int, str] = field(default_factory=dict)
    columns: dict[tuple[int, int], str] = field(default_factory=dict)
    accumulator: str = ""

    def add(self, line: str) -> None:
        """Append a line."""
        self.lines.append(line)

    def assign(self, wish: str, code: str) -> str:
        """Append ``name = code``; gives the name."""
        name = self.module.name(wish)
        self.lines.append(f"{name} = {code}")
        return name

    def child(self, rels: list[int]) -> Frame:
        """A frame for a function nested in the root, which gets these relations as arguments."""
        return Frame(self.module, [], {rel: self.env[rel] for rel in rels})

    def define(self, name: str, arguments: list[str], body: Frame, result: str) -> None:
        """Append the definition of a function whose lines are in `body`."""
        self.lines.append(f"def {name}({', '.join(arguments)}):")
        self.lines += ["    " + line for line in body.lines]
        self.lines.append(f"    return {result}")


MOST_LOOPS: Final = 12
"""Python allows 20 blocks within each other."""


def nested_loops(clauses: Sequence[str], lines: Sequence[str]) -> list[str]:
    """Lines that do `lines` for all that `clauses`, at most `MOST_LOOPS`, run through."""
    if not clauses or not clauses[0].startswith("for "):
        clauses = ["for _ in (None,)", *clauses]
    heads = [line for depth, clause in enumerate(clauses) for line in indented([clause + ":"], depth)]
    return heads + indented(list(lines), len(clauses))


def append_to_lists(module: Module, clauses: Sequence[str], table: str, key: str, value: str) -> list[str]:
    """Lines that append `value` to the list that a table has for `key`, for all that `clauses` run through."""
    clauses = with_yield_points(clauses)
    if sum(clause.startswith("for ") for clause in clauses) > MOST_LOOPS:
        item = module.name("item")
        loop = f"for {item} in (({key}, {value}) {' '.join(clauses)}):"
        return [loop, f"    {table}[{item}[0]].append({item}[1])"]
    return nested_loops(clauses, [f"{table}[{key}].append({value})"])


def key_parts(key: str, width: int) -> list[str]:
    """Source of each part of the key in a variable. A key of one column is bare."""
    return [key] if width == 1 else [f"{key}[{at}]" for at in range(width)]


def only_loop(clauses: Sequence[str], target: str) -> str:
    """The variable that the clauses loop over, if they are only ``for target in variable``. Otherwise ""."""
    rest = clauses[0].removeprefix(f"for {target} in ") if len(clauses) == 1 else ""
    return rest if rest.isidentifier() else ""
