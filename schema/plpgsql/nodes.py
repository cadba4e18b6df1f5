"""The tree of a PL/pgSQL body. Variables and labels are resolved, and embedded SQL stays text."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Literal, NamedTuple

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.record import Shape


@lazy_dataclass(eq=False)
class Variable:
    """A variable or an argument. `declared` may be a domain. A bound cursor has a `query` over its `arguments`."""

    name: str
    declared: SqlType
    line: int = 0
    is_constant: bool = False
    not_null: bool = False
    collation: str | None = None
    default: Sql | None = None
    query: Sql | None = None
    arguments: Sequence[Variable] = ()
    scroll: bool | None = None

    @property
    def type(self) -> SqlType:
        """The type of its values."""
        return base_and_domain(self.declared)[0]

    @property
    def is_row(self) -> bool:
        """Whether it has fields."""
        return self.type.is_record

    @property
    def is_dynamic(self) -> bool:
        """Whether it is a ``record``, which takes the fields of each value that is assigned to it."""
        return self.is_row and self.type.attributes is None

    def field_domain(self, position: int, shape: Shape | None = None) -> Domain | None:
        """The domain of a field. `shape` is that of the value of a ``record``."""
        kind = self.type if shape is None else shape.composite
        if isinstance(kind, Composite):
            return kind.members[position].domain
        return shape.domains[position] if shape is not None and shape.domains else None

    def field_collation(self, position: int, shape: Shape | None = None) -> str | None:
        """The collation of a field. `shape` is that of the value of a ``record``."""
        if self.collation is not None:  # the subject of CASE
            return self.collation
        shape = self.type.shape if isinstance(self.type, Composite) else shape
        return shape.collations[position] if shape is not None and shape.collations else None


@lazy_dataclass(eq=False)
class Label:
    """A block or loop, as the target of EXIT and CONTINUE. `name` is "" if it has no label."""

    name: str
    is_loop: bool = False
    is_used: bool = False


@lazy_dataclass(frozen=True, eq=False)
class Scope:
    """The variables of a block or loop that have been declared up to some point."""

    parent: Scope | None
    label: Label
    variables: Mapping[str, Variable] = field(default_factory=dict)

    def with_variable(self, name: str, variable: Variable) -> Scope:
        """This scope after one more declaration."""
        return Scope(self.parent, self.label, {**self.variables, name: variable})

    def find(self, parts: Sequence[str]) -> tuple[Variable, int] | None:
        """The variable that a dotted name begins with, and the number of parts that name it."""
        scope: Scope | None = self
        while scope is not None:
            for count in (1, 2) if len(parts) > 1 and scope.label.name == parts[0] else (1,):
                variable = scope.variables.get(parts[count - 1])
                if variable is not None and (len(parts) == count or variable.is_row):
                    return variable, count
            scope = scope.parent
        return None


class Reference(NamedTuple):
    """A variable, or one of its fields."""

    variable: Variable
    field: str | None = None

    @property
    def position(self) -> int | None:
        """The position of the field, if the variable has it by its declaration."""
        names = [name for name, _ in self.variable.type.attributes or ()]
        return names.index(self.field) if self.field in names else None


@dataclass(frozen=True, eq=False)
class Sql:
    """An embedded expression or statement.

    Attributes:
        mentions: what its names may refer to. Some of them may turn out to be columns.
        shown: the line that describes it in the context of an error.
        keeps_domain: whether its value is passed on with its domain, and not with the base type.
    """

    text: str
    scope: Scope
    mentions: Sequence[Reference]
    shown: str
    keeps_domain: bool = False

    @cached_property
    def inputs(self) -> list[Reference]:
        """What the routine passes to it. Declared fields are passed singly."""
        return list(dict.fromkeys(Reference(one.variable) if one.position is None else one for one in self.mentions))

    @cached_property
    def variables(self) -> list[Variable]:
        """The variables among the `mentions`."""
        return list(dict.fromkeys(one.variable for one in self.mentions))

    @cached_property
    def records(self) -> dict[int, Variable]:
        """The variables of the type ``record``, by their positions among the `inputs`."""
        return {at: one.variable for at, one in enumerate(self.inputs) if one.variable.is_dynamic}


@lazy_dataclass(frozen=True)
class Dynamic:
    """``EXECUTE command USING ...``."""

    command: Sql
    using: Sequence[Sql]


Query = Sql | Dynamic


@lazy_dataclass(eq=False)
class Statement:
    """Base of the statements. `kind` is PostgreSQL's name for it in the context of an error."""

    line: int = field(default=0, init=False)
    kind: str = field(default="", init=False)


Body = Sequence[Statement]


class Handler(NamedTuple):
    """``WHEN conditions THEN body``."""

    conditions: Sequence[str]
    body: Body


@lazy_dataclass(eq=False)
class Block(Statement):
    """``DECLARE ... BEGIN ... EXCEPTION ... END``. With handlers, `error_variables` are SQLSTATE and SQLERRM."""

    label: Label
    variables: Sequence[Variable]
    body: Body
    handlers: Sequence[Handler] = ()
    error_variables: Sequence[Variable] = ()


class Subscript(NamedTuple):
    """``[upper]`` or ``[lower:upper]``."""

    lower: Sql | None
    upper: Sql | None
    is_slice: bool


@lazy_dataclass(eq=False)
class Assign(Statement):
    """An assignment. `path` has the fields and subscripts after the variable."""

    variable: Variable
    path: Sequence[str | Subscript]
    value: Sql


@lazy_dataclass(eq=False)
class If(Statement):
    """IF or CASE. The conditions of ``CASE subject`` read the only field of the record `holder`."""

    branches: Sequence[tuple[Sql, Body]]
    otherwise: Body | None
    subject: Sql | None = None
    holder: Variable | None = None


@lazy_dataclass(eq=False)
class Loop(Statement):
    """Base of the loops."""

    label: Label
    body: Body


@lazy_dataclass(eq=False)
class While(Loop):
    """WHILE, or LOOP if there is no condition."""

    condition: Sql | None


@lazy_dataclass(eq=False)
class ForRange(Loop):
    """FOR over integers."""

    variable: Variable
    first: Sql
    last: Sql
    step: Sql | None
    is_reverse: bool


@lazy_dataclass(eq=False)
class ForQuery(Loop):
    """FOR over the rows of a query."""

    targets: Sequence[Reference]
    query: Query


@lazy_dataclass(eq=False)
class ForCursor(Loop):
    """FOR over a bound cursor."""

    variable: Variable
    cursor: Variable
    arguments: Sequence[Sql]


@lazy_dataclass(eq=False)
class Foreach(Loop):
    """FOREACH. `slice` is 0 for single elements."""

    targets: Sequence[Reference]
    slice: int
    array: Sql


@lazy_dataclass(eq=False)
class Exit(Statement):
    """EXIT or CONTINUE."""

    label: Label
    continues: bool
    condition: Sql | None


@lazy_dataclass(eq=False)
class Return(Statement):
    """RETURN."""

    value: Sql | None


@lazy_dataclass(eq=False)
class ReturnNext(Statement):
    """RETURN NEXT."""

    value: Sql | None


@lazy_dataclass(eq=False)
class ReturnQuery(Statement):
    """RETURN QUERY."""

    query: Query


@lazy_dataclass(eq=False)
class Raise(Statement):
    """RAISE. `pieces` are the parts of the format between its placeholders, and `condition` is a name or a SQLSTATE."""

    level: str
    condition: str | None
    pieces: Sequence[str]
    arguments: Sequence[Sql]
    options: Sequence[tuple[str, Sql]]


@lazy_dataclass(eq=False)
class Assert(Statement):
    """ASSERT."""

    condition: Sql
    message: Sql | None


@lazy_dataclass(eq=False)
class Execute(Statement):
    """An SQL statement or EXECUTE, with the targets of INTO."""

    query: Query
    targets: Sequence[Reference] = ()
    is_strict: bool = False


@lazy_dataclass(eq=False)
class Perform(Statement):
    """PERFORM."""

    query: Sql


@lazy_dataclass(eq=False)
class Call(Statement):
    """CALL or DO. `variables` has the arguments that are plain variables, by position or name."""

    query: Sql
    variables: Mapping[int | str, Variable]


@lazy_dataclass(eq=False)
class Open(Statement):
    """OPEN. `arguments` are those of a bound cursor, in the order of their declaration."""

    cursor: Variable
    query: Query
    scroll: bool | None
    arguments: Sequence[Sql] = ()


Direction = Literal["forward", "backward", "absolute", "relative"]


@lazy_dataclass(eq=False)
class Fetch(Statement):
    """FETCH, or MOVE if there are no targets. `count` is None for ALL."""

    cursor: Variable
    direction: Direction
    count: Sql | int | None
    targets: Sequence[Reference]


@lazy_dataclass(eq=False)
class Close(Statement):
    """CLOSE."""

    cursor: Variable


@lazy_dataclass(eq=False)
class Diagnostics(Statement):
    """GET DIAGNOSTICS. The items are named in lower case."""

    is_stacked: bool
    items: Sequence[tuple[Reference, str]]


@lazy_dataclass(eq=False)
class EndTransaction(Statement):
    """COMMIT or ROLLBACK."""

    commits: bool
    chains: bool


@lazy_dataclass(frozen=True)
class Program:
    """A parsed body.

    Attributes:
        options: the values of ``#variable_conflict`` and ``#print_strict_params``, if they are given.
        used: the variables that a statement may read or write.
        reads_row_count: whether GET DIAGNOSTICS asks for ROW_COUNT.
    """

    block: Block
    options: Mapping[str, str]
    used: frozenset[Variable]
    reads_row_count: bool
