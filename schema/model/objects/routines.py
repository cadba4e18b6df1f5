"""Definitions of functions, procedures, aggregates and operators.

A routine names a type by text: a built-in type, a pseudo-type or a stored name, and ``[]`` for an array.
"""

from collections.abc import Mapping
from typing import Any, Final, Literal, NamedTuple

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import is_temporary_name, split_name, without_prefixes
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.objects.access import SIGNATURE_SEPARATOR, ObjectKey
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.type_names import SHARED_TYPE_NAMES, is_built_in, unreserved_folder

INVALID_DEFINITION: Final = "42P13"

_ESTIMATES: Final = (
    *("eq", "neq", "scalarlt", "scalarle", "scalargt", "scalarge", "cont", "arraycont", "area", "position", "matching"),
    *("like", "nlike", "iclike", "icnlike", "regexeq", "regexne", "icregexeq", "icregexne", "network", "prefix"),
)
ESTIMATORS: Final = {
    "restrict": tuple(f"{name}sel" for name in (*_ESTIMATES, "range")),
    "join": tuple(f"{name}joinsel" for name in _ESTIMATES),
}
"""PostgreSQL's functions that an operator may name for the selectivity of a filter and of a join."""

Mode = Literal["in", "out", "inout", "variadic", "table"]
Volatility = Literal["immutable", "stable", "volatile"]

SIMPLE_RANGES: Final = ("anyrange", "anymultirange")
COMPATIBLE_RANGES: Final = ("anycompatiblerange", "anycompatiblemultirange")
SIMPLE_POLYMORPHIC: Final = ("anyelement", "anyarray", "anynonarray", "anyenum", *SIMPLE_RANGES)
COMPATIBLE_POLYMORPHIC: Final = ("anycompatible", "anycompatiblearray", "anycompatiblenonarray", *COMPATIBLE_RANGES)
POLYMORPHIC: Final = SIMPLE_POLYMORPHIC + COMPATIBLE_POLYMORPHIC
PSEUDO_TYPES: Final = (*POLYMORPHIC, "void", "record", "trigger", "any", "cstring", "internal", "event_trigger")
UNRESERVED_TYPES: Final = (*PSEUDO_TYPES, "refcursor", *OID_ALIASES)
"""The built-in types whose names a user-defined type may have too."""


@lazy_dataclass(frozen=True)
class Argument:
    """An argument of a routine, or a column of RETURNS TABLE.

    Attributes:
        name: "" if it has none.
        type: canonical SQL text with stored names and without modifiers. It may name a pseudo-type.
        default: canonical SQL text.
    """

    name: str
    type: str
    mode: Mode = "in"
    default: str | None = None


@lazy_dataclass(frozen=True)
class Aggregation:
    """The options of CREATE AGGREGATE. Functions are given by stored name, and the type as in `Argument`.

    A function may be a built-in one. The last three options only permit optimizations.
    """

    transition: str
    state_type: str
    initial: str | None = None
    final: str | None = None
    final_extra: bool = False
    combine: str | None = None
    final_modify: str = "read_only"
    state_size: int = 0


@lazy_dataclass(frozen=True)
class Operation:
    """The options of CREATE OPERATOR. `function` is as in `Aggregation`. The other options only permit optimizations."""

    function: str
    commutator: str | None = None
    negator: str | None = None
    restrict: str | None = None
    join: str | None = None
    hashes: bool = False
    merges: bool = False


@lazy_dataclass(frozen=True)
class Routine:
    """A function, procedure, aggregate or operator. The own name of an operator is its symbol.

    Attributes:
        name: the stored name. Overloads share it.
        result: the type as in `Argument`. It is ``record`` for several output arguments, and ``void`` for none.
        body: the source as it was written. Its names are resolved when it runs.
        body_form: "string", or the standard forms "return" and "atomic", whose `body` has stored names.
            The first is an expression, and the second has statements with semicolons between them.
        settings: the SET clauses.
        qualifiers: for a field of `aggregation` or `operation`, "pg_catalog" if its function is a built-in one, and
            "public" if it is a routine of any schema. Without one, the name may mean either.
    """

    name: str
    kind: Literal["function", "procedure", "aggregate", "operator"] = "function"
    arguments: tuple[Argument, ...] = ()
    result: str = "void"
    returns_set: bool = False
    language: str = "sql"
    body: str = ""
    body_form: Literal["string", "return", "atomic"] = "string"
    volatility: Volatility = "volatile"
    is_strict: bool = False
    is_security_definer: bool = False
    is_leakproof: bool = False
    parallel: Literal["unsafe", "restricted", "safe"] = "unsafe"
    cost: float = 100.0
    rows: float = 0.0
    settings: tuple[tuple[str, str], ...] = ()
    aggregation: Aggregation | None = None
    comment: str | None = None
    operation: Operation | None = None
    qualifiers: tuple[tuple[str, str], ...] = ()

    def __str__(self) -> str:
        """The name and the input types, as messages give them."""
        _, schema, name = split_name(self.name)
        prefix = "" if schema == "public" else f"{quote_name(schema)}."
        types = [shown_type(one.type) for one in self.inputs]
        if self.operation is not None:
            return f"{prefix}{name}({','.join(['NONE', *types][-2:])})"
        return f"{prefix}{quote_name(name)}({','.join(types)})"

    @property
    def description(self) -> str:
        """The routine as messages about dependencies name it."""
        return f"{'operator' if self.operation else 'function'} {self}"

    def takes(self, count: int) -> bool:
        """Whether a call may have this number of arguments."""
        inputs = self.inputs
        required = sum(one.default is None for one in inputs)
        return required <= count and (count <= len(inputs) or any(one.mode == "variadic" for one in inputs))

    @property
    def signature(self) -> str:
        """The input types, which identify an overload."""
        return ", ".join(one.type for one in self.inputs)

    @property
    def types(self) -> tuple[str, ...]:
        """All types that the definition declares."""
        state = () if self.aggregation is None else (self.aggregation.state_type,)
        return (*(one.type for one in self.arguments), self.result, *state)

    @property
    def support_names(self) -> list[str]:
        """The functions of an aggregate or an operator."""
        if (options := self.aggregation) is not None:
            return list(filter(None, (options.transition, options.final, options.combine)))
        return [self.operation.function] if self.operation else []

    def qualifier(self, field: str) -> str | None:
        """The entry of `qualifiers` for a field."""
        return dict(self.qualifiers).get(field)

    def support_sql(self, field: str) -> str:
        """The name in a field as a stored call has it, or "" if the field is empty."""
        name = getattr(self.aggregation or self.operation, field)
        return ".".join(map(quote_name, filter(None, (self.qualifier(field), name))))

    def with_support(self, names: Mapping[str, Any]) -> Routine:
        """The routine with other names in some fields of `aggregation` or `operation`."""
        return replace(
            self,
            aggregation=self.aggregation and replace(self.aggregation, **names),
            operation=self.operation and replace(self.operation, **names),
        )

    @property
    def is_constructor(self) -> bool:
        """Whether it belongs to the range or multirange type that it returns."""
        return self.kind == "function" and self.language == "internal"

    @property
    def key(self) -> ObjectKey:
        """The key of its owner and privileges."""
        return ObjectKey(self.kind, f"{self.name}{SIGNATURE_SEPARATOR}{self.signature}")

    @property
    def is_temporary(self) -> bool:
        """Whether it belongs to one session."""
        return is_temporary_name(self.name)

    @property
    def inputs(self) -> tuple[Argument, ...]:
        """The arguments that tell overloads apart."""
        return tuple(one for one in self.arguments if one.mode not in ("out", "table"))

    @property
    def outputs(self) -> tuple[Argument, ...]:
        """The arguments that form the result."""
        return tuple(one for one in self.arguments if one.mode in ("out", "inout", "table"))


class RoutineName(NamedTuple):
    """How DDL names an existing routine.

    Attributes:
        kind: the word in the statement: function, procedure, aggregate, routine or operator.
        arguments: None without a list.
        has_modes: whether the list has a word such as IN or OUT.
    """

    kind: str
    name: str
    arguments: tuple[Argument, ...] | None = None
    has_modes: bool = False


def user_type_text(stored: str) -> str:
    """The text for a user-defined type, or for the row type of a relation."""
    is_taken = is_built_in(stored) or stored in UNRESERVED_TYPES or unreserved_folder(stored)
    return ("public." if is_taken and stored not in SHARED_TYPE_NAMES else "") + quote_name(stored)


@text_cache(1024)
def user_type_name(text: str) -> str | None:
    """The stored name in the text of a user-defined type or of its array. None for other types."""
    names = [one.value for one in tokenize(text) if one.kind is not TokenKind.SYMBOL]
    if text.startswith("public."):
        return names[-1]
    return None if len(names) > 1 or is_built_in(names[0]) or names[0] in UNRESERVED_TYPES else names[0]


def shown_type(text: str) -> str:
    """A type as messages name it."""
    name = user_type_name(text)
    if name is None:
        return text.removeprefix("pg_catalog.").replace("bpchar", "character")
    return quote_name(without_prefixes(name)) + "[]" * text.endswith("[]")
