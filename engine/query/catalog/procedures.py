"""Describes built-in and user-defined routines in one form, and prints them as ``pg_get_functiondef`` does."""

from collections.abc import Iterator, Sequence
from functools import cache, cached_property
from operator import eq
from typing import Final, NamedTuple

from exdbsql.engine.query.catalog.roles import SPELLINGS
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.catalog.types import type_name
from exdbsql.engine.query.functions.registry import Entries, RoutineKind, Signature, extension_at
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name, quote_setting
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name
from exdbsql.schema.model.entries.oids import built_in_type_oid
from exdbsql.schema.model.names.routine_lookup import called_functions, support_calls
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.model.objects.routines import Argument, Routine, Volatility
from exdbsql.schema.syntax.stored_forms import as_new

_VOLATILITIES: Final[dict[str, Volatility]] = {"i": "immutable", "s": "stable", "v": "volatile"}


class Procedure(NamedTuple):
    """A row of ``pg_proc``.

    Attributes:
        kind: the value of ``prokind``.
        key: that of a user-defined routine. A built-in one has none.
    """

    oid: int
    schema: str
    name: str
    kind: str
    routine: Routine
    key: ObjectKey | None = None

    @property
    def language(self) -> str:
        """The name of its language."""
        return "internal" if self.kind == "a" else self.routine.language

    @property
    def source_text(self) -> str:
        """The value of ``prosrc``."""
        if self.kind == "a":
            return "aggregate_dummy"
        return as_new(self.routine.body) if self.routine.body_form == "string" else ""

    @property
    def settings(self) -> list[tuple[str, str]]:
        """The SET clauses, with PostgreSQL's spelling of the names."""
        return [(SPELLINGS.get(name, name), value) for name, value in self.routine.settings]


def _built_in(schema: str, oid: int, one: Signature) -> Procedure:
    last = len(one.args) - 1 if one.variadic else None
    routine = Routine(
        one.name, arguments=tuple(Argument("", t, "variadic" if at == last else "in") for at, t in enumerate(one.args)),
        result=one.result, returns_set=one.returns_set, language="internal", body=one.name,
        volatility=_VOLATILITIES[one.volatility], is_strict=one.strict, cost=1.0, rows=1000.0 * one.returns_set,
        parallel="unsafe" if one.volatility == "v" else "safe",
    )  # fmt: skip
    return Procedure(oid, schema, one.name, one.kind.value, routine)


@cache
def _by_key(entries: Entries) -> dict[object, list[tuple[int, Signature]]]:
    """The signatures by OID and by name."""
    found: dict[object, list[tuple[int, Signature]]] = {}
    for oid, one in entries.signatures.items():
        for key in (oid, one.name):
            found.setdefault(key, []).append((oid, one))
    return found


class Procedures:
    """The routines of one database under one search path."""

    def __init__(self, source: CatalogSource) -> None:
        self._source = source

    @cached_property
    def own(self) -> list[Procedure]:
        """The user-defined routines that the source lists."""
        source = self._source
        return [
            Procedure(
                source.oid_of.routine(one), source.schema(one.name), bare_name(one.name), one.kind[0], one, one.key
            )
            for one in source.routines
        ]

    @cached_property
    def by_oid(self) -> dict[int, Procedure]:
        """All routines that the source lists, the built-in ones first."""
        is_whole, key = self._source.scope is None, self._source.key
        found = {
            oid: _built_in(schema, oid, one)
            for schema, entries in (self._source.whole.entries if is_whole or key else ())
            for oid, one in (entries.signatures.items() if is_whole else _by_key(entries).get(key, ()))
            if one.kind is not RoutineKind.OPERATOR
        }
        return found | {one.oid: one for one in self.own}

    @cached_property
    def _by_name(self) -> dict[str, list[Procedure]]:
        found: dict[str, list[Procedure]] = {}
        for one in self.by_oid.values():
            found.setdefault(one.name, []).append(one)
        return found

    def find(self, oid: int) -> Procedure | None:
        """The routine with an OID."""
        return self._source.about(oid).once(Procedures).by_oid.get(oid)

    def _overloads(self, name: str) -> list[Procedure]:
        return self._source.about(name).once(Procedures)._by_name.get(name, [])

    def acl_key(self, one: Procedure) -> ObjectKey:
        """The key of a routine's privileges."""
        if one.key is not None:
            return one.key
        types = tuple(argument.type for argument in one.routine.arguments)
        return BuiltIn(extension_at(one.oid), one.name, types).key(self._source.names.path.database)

    def type_oid(self, one: Procedure, text: str) -> int:
        """The OID of a type in a routine's definition."""
        return built_in_type_oid(text) if one.key is None else self._source.oid_of.type(self._source.routine_type(text))

    def input_oids(self, one: Procedure) -> list[int]:
        """The types that tell overloads apart."""
        return [self.type_oid(one, argument.type) for argument in one.routine.inputs]

    def named(self, parts: Sequence[str]) -> list[Procedure]:
        """The routines that ``[schema.]name`` can mean. Of two with equal input types, the path hides the later."""
        path = [schema for schema in self._source.names.searched if schema != TEMPORARY_SCHEMA]
        schemas = parts[-2:-1] or (path if "pg_catalog" in path else ("pg_catalog", *path))
        found: dict[tuple[int, ...], Procedure] = {}
        for schema in schemas:
            for one in self._overloads(parts[-1]):
                if one.schema == schema:
                    found.setdefault(tuple(self.input_oids(one)), one)
        return list(found.values())

    def support_function(self, owner: Routine, role: str) -> Procedure | None:
        """A function of a user-defined aggregate or operator, by its key in `support_calls`."""
        source = self._source
        if (call := support_calls(owner).get(role)) is None:
            return None
        if routine := called_functions(source.dictionary, owner).get(role):
            return self.find(source.oid_of.routine(routine))
        stored, types = call[0], [source.oid_of.type(source.routine_type(text)) for text in call[1]]
        named = [one for one in self._overloads(bare_name(stored)) if len(one.routine.inputs) == len(types)]
        candidates = [one for one in named if one.key is None] or [one for one in named if one.routine.name == stored]
        return max(candidates, key=lambda one: sum(map(eq, self.input_oids(one), types)), default=None)

    def short_name(self, one: Procedure) -> str:
        """The text of a ``regproc``. It has a schema unless the name alone means this routine."""
        return self._name(one, qualified=self.named((one.name,)) != [one])

    def name(self, one: Procedure) -> str:
        """The name in a call. It has a schema unless the routine is visible."""
        return self._name(one, qualified=one not in self.named((one.name,)))

    def signature(self, one: Procedure) -> str:
        """The text of a ``regprocedure``."""
        return f"{self.name(one)}({','.join(self._type_sql(one, argument.type) for argument in one.routine.inputs)})"

    @staticmethod
    def _name(one: Procedure, *, qualified: bool) -> str:
        return f"{quote_name(one.schema)}." * qualified + quote_name(one.name)

    def _typed(self, one: Procedure, argument: Argument) -> str:
        return (argument.name and f"{quote_name(argument.name)} ") + self._type_sql(one, argument.type)

    def _type_sql(self, one: Procedure, text: str) -> str:
        return type_name(self._source, self.type_oid(one, text)) or text

    def default_sql(self, argument: Argument) -> str | None:
        """The default of an argument."""
        text = argument.default
        return text and self._source.value_sql(text, self._source.routine_type(argument.type))

    def arguments_sql(self, one: Procedure, *, defaults: bool = True) -> str:
        """The argument list without parentheses."""
        parts = []
        for argument in one.routine.arguments:
            if argument.mode != "table":
                mode = f"{argument.mode.upper()} " * (argument.mode != "in" or one.kind == "p")
                default = f" DEFAULT {self.default_sql(argument)}" if defaults and argument.default else ""
                parts.append(mode + self._typed(one, argument) + default)
        return ", ".join(parts)

    def result_sql(self, one: Procedure) -> str | None:
        """The text after RETURNS. A procedure has none."""
        routine = one.routine
        if columns := [self._typed(one, column) for column in routine.arguments if column.mode == "table"]:
            return f"TABLE({', '.join(columns)})"
        return None if one.kind == "p" else "SETOF " * routine.returns_set + self._type_sql(one, routine.result)

    def body_sql(self, one: Procedure) -> str | None:
        """A body in one of the standard forms, or None for a string."""
        return None if one.routine.body_form == "string" else self._source.body_sql(one.routine)

    def definition_sql(self, one: Procedure) -> str:
        """The CREATE OR REPLACE statement."""
        if one.kind == "a":
            raise ProgrammingError(f'"{one.name}" is an aggregate function', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
        routine, result = one.routine, self.result_sql(one)
        clauses = [result and f"RETURNS {result}", f"LANGUAGE {routine.language}", " ".join(_options(one))]
        clauses += [f"SET {quote_name(name)} TO {quote_setting(name, value)}" for name, value in one.settings]
        tag = f"${routine.kind}"
        while tag in routine.body:
            tag += "x"
        head = f"CREATE OR REPLACE {routine.kind.upper()} {self._name(one, qualified=True)}({self.arguments_sql(one)})"
        body = self.body_sql(one) or f"AS {tag}${one.source_text}{tag}$"
        return "\n".join((head, *(f" {clause}" for clause in clauses if clause), body, ""))


def _options(one: Procedure) -> Iterator[str]:
    """The options that differ from their defaults."""
    routine = one.routine
    options = {
        "WINDOW": one.kind == "w",
        routine.volatility.upper(): routine.volatility != "volatile",
        f"PARALLEL {routine.parallel.upper()}": routine.parallel != "unsafe",
        "STRICT": routine.is_strict,
        "SECURITY DEFINER": routine.is_security_definer,
        "LEAKPROOF": routine.is_leakproof,
        f"COST {routine.cost:g}": routine.cost != (1 if routine.language == "internal" else 100),
        f"ROWS {routine.rows:g}": routine.rows not in (0, 1000),
    }
    return (text for text, applies in options.items() if applies)
