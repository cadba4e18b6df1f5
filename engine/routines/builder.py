"""The Python function of a PL/pgSQL routine while it is generated: its lines, variables and expressions.

Each variable is a local. One with a declared row type holds the tuple of its fields, a ``record`` holds a `Record`, and
an array whose elements are assigned may hold a `Buffer`. An expression becomes part of the function if its types are
known and it depends on no definition. Any other is prepared when it is first reached (`embedded`).

Code that depends on the fields of a row type has an alternative for the time after DDL on it (`altered_rows`).
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import field, replace
from functools import partial
from typing import Any, NamedTuple

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.functions.type_versions import row_types_in
from exdbsql.engine.query.ir.expressions import Call, Expr, Param
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.routines import altered_rows, parts
from exdbsql.engine.routines.altered_rows import CURRENT, Retyped
from exdbsql.engine.routines.casts import INPUTS, Casts, declared_fields, function_of, input_at
from exdbsql.engine.routines.embedded import Embedded, Expression, ExpressionCode
from exdbsql.engine.routines.errors import fail
from exdbsql.engine.routines.inputs import (
    Environment,
    Simple,
    Sites,
    VisibleVariables,
    bind_simple,
    may_be_inlined,
)
from exdbsql.engine.routines.narrowing import narrowed
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.plpgsql.nodes import Reference, Sql, Variable
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.catalog_types import is_vector
from exdbsql.schema.types.sql_types import BOOLEAN, SqlType
from exdbsql.schema.values.record import Record


class Code(NamedTuple):
    """The source of a value. `is_signed` is false for an integer that is never negative."""

    source: str
    nullable: bool = True
    is_signed: bool = True


@lazy_dataclass()
class Facts:
    """What one pass over a body has learnt for the next. The code of a pass is valid if it has learnt nothing new.

    Attributes:
        nullable: the variables that may become NULL.
        signed: the variables that may become negative.
        buffered: the arrays whose single elements are assigned.
        bound: the expressions that can be part of the function. None marks the others.
        is_pessimistic: whether any variable is taken to be nullable and signed.
    """

    nullable: set[Variable] = field(default_factory=set)
    signed: set[Variable] = field(default_factory=set)
    buffered: set[Variable] = field(default_factory=set)
    bound: dict[Sql, Simple | None] = field(default_factory=dict)
    is_pessimistic: bool = False


class Builder:
    """Collects the lines of the function.

    Attributes:
        contexts: for each line, the context of an error in it.
        context: the same for the next line.
        is_valid: whether the lines agree with `facts`.
        host, sites: the variables that hold the host and the `Sites` of a session. No constant may refer to them.
        defers: whether even the expressions that could be inlined wait until they are reached.
        makers: what makes each site.
        variables: those that have a local.
        fixed: the variables whose row type cannot change during a call.
    """

    def __init__(self, environment: Environment, names: Names, facts: Facts, defers: bool) -> None:
        self.environment, self._names, self.facts, self.defers = environment, names, facts, defers
        self.module = Module(Definitions(environment.casts.dictionary, {}))
        self.host, self.sites = self.module.name("host"), self.module.name("sites")
        self.makers: list[Callable[[Sites], Any]] = []
        self.variables: set[Variable] = set()
        self.fixed: Sequence[Variable] = ()
        self.lines: list[str] = []
        self.contexts: list[str] = []
        self.context = ""
        self.is_valid = True
        self._depth = 0
        self._deferred: dict[object, ExpressionCode] = {}
        self._read: set[Variable] = set()
        self._tuples: dict[str, str] = {}  # the local of each row variable, by the source of its `Record`

    # lines

    def add(self, line: str) -> None:
        """Append a line."""
        self.lines.append("    " * self._depth + line)
        self.contexts.append(self.context)

    @contextmanager
    def block(self, head: str) -> Iterator[None]:
        """Indent the lines that are added meanwhile under `head`."""
        self.add(f"{head}:")
        self._depth += 1
        count, context = len(self.lines), self.context
        yield
        if len(self.lines) == count:
            self.add("pass")
        self._depth, self.context = self._depth - 1, context

    def kept(self, source: str) -> str:
        """Compute a value now, and return the local that holds it."""
        name = self.module.temporary()
        self.add(f"{name} = {source}")
        return name

    def _as_local(self, source: str) -> str:
        return source if source.isidentifier() else self.kept(source)

    def constant(self, value: Any) -> str:
        """The source of any object."""
        return self.module.constant(value)

    def site(self, make: Callable[..., Any], **options: Any) -> str:
        """The source of an object that each session makes from its `Sites`."""
        self.makers.append(partial(make, **options))
        return f"{self.sites}[{len(self.makers) - 1}]"

    def call(self, function: Callable[..., Any], *arguments: str) -> str:
        """The source of a call."""
        return f"{self.constant(function)}({', '.join(arguments)})"

    def failure(self, state: str, message: str, hint: str | None = None) -> str:
        """Source that raises an error."""
        return self.call(fail, *map(self.constant, (state, message, hint)))

    def required(self, value: Code, message: str) -> str:
        """The source of a value that raises 22004 if it is NULL."""
        if not value.nullable:
            return value.source
        name, failure = self.module.temporary(), self.failure(sqlstate.NULL_VALUE_NOT_ALLOWED, message)
        return f"({failure} if ({name} := {value.source}) is None else {name})"

    # changes of row types

    def follows(self, subject: Variable | SqlType) -> bool:
        """Whether DDL during a call can change a row type within a variable or a type."""
        if self.environment.counts_steps or subject in self.fixed:
            return False
        return self.environment.casts.follow(subject.declared if isinstance(subject, Variable) else subject)

    def present_casts(self) -> str:
        """The source of the `Casts` for the session's definitions."""
        return f"{self.constant(self.environment.casts)}.at({self.host}.dictionary)"

    def is_current(self) -> str:
        """Source that tests whether all row types are still those of the compilation."""
        casts = self.constant(self.environment.casts)
        is_known = f"{self.host}.plans.catalog.dictionary is {casts}.unchanged_in"
        return f"({CURRENT} and ({is_known} or ({CURRENT} := {self.present_casts()} is {casts})))"

    def guard(self, references: Sequence[Reference]) -> str | None:
        """The condition under which variables and fields have their compiled types. None if they always do."""
        followed = [(one.variable.type, one.position) for one in references if self.follows(one.variable)]
        if any(at is None or row_types_in(declared_fields(kind)[at]) for kind, at in followed):
            return self.is_current()
        return CURRENT if followed else None

    def target_guard(self, target: Reference) -> str | None:
        """Like `guard`, for an assignment. A variable that is NULL gets the present fields."""
        guard = self.guard([target])
        if guard == CURRENT and self.held(target.variable).nullable:
            return f"({self.is_current()} if {self.local(target.variable)} is None else {guard})"
        return guard

    @contextmanager
    def guarded(self, guard: str | None, otherwise: Callable[[], None]) -> Iterator[None]:
        """Put the lines that are added meanwhile under a guard. `otherwise` generates their alternative."""
        with self.block(f"if {guard}") if guard else nullcontext():
            yield
        if guard:
            with self.block("else"):
                otherwise()

    def retyped(self, sql: Sql, prepare: Callable[[Sites, Sql], Embedded]) -> str:
        """Source that runs embedded SQL if its `guard` fails."""
        inputs = tuple_of([self.read(Reference(one)).source for one in sql.variables])
        return f"{self.site(Retyped, sql=sql, prepare=prepare)}.run(txn, {inputs})"

    def retyped_value(self, sql: Sql, declared: SqlType | None = None) -> str:
        """Like `retyped`, for an expression."""
        return self.retyped(sql, partial(altered_rows.expression, declared))

    def value_for(self, variable: Variable, sql: Sql, declared: SqlType | None = None) -> Code:
        """The value of an expression for a variable, or for its element of the type `declared`."""
        declared = declared or variable.declared
        if not (self.follows(variable) and self.follows(declared)):
            return self.value(sql, declared)
        if not self.is_inlined(sql, declared):
            return self.from_typed(variable, self.value(sql, None).source, declared)
        late = self.from_typed(variable, self.retyped_value(sql), declared)
        return Code(f"({self.compiled(sql, declared).source} if {self.is_current()} else {late.source})")

    def from_typed(self, variable: Variable, typed: str, declared: SqlType | None = None) -> Code:
        """Like `value_for`, for a `Typed` value."""
        casts, arguments = self.environment.casts, ("txn", typed, self.constant(declared or variable.declared))
        if self.follows(variable):
            return Code(self.call(casts.present_value, self.host, *arguments))
        return Code(self.call(casts.value, *arguments))

    # variables

    def local(self, variable: Variable) -> str:
        """The identifier of a variable."""
        self.variables.add(variable)
        return self.module.name_for(variable, variable.name)

    def held(self, variable: Variable) -> Code:
        """What the local of a variable holds."""
        self._read.add(variable)
        facts = self.facts
        if facts.is_pessimistic:
            return Code(self.local(variable))
        return Code(
            self.local(variable), variable in facts.nullable, variable in facts.signed or not variable.type.is_integer
        )

    def hold(self, variable: Variable, value: Code) -> None:
        """Assign to the local of a variable."""
        if variable.not_null:
            message = f'null value cannot be assigned to variable "{variable.name}" declared NOT NULL'
            value = Code(self.required(value, message), False, value.is_signed)
        self.note(variable, value)
        self.add(f"{self.local(variable)} = {value.source}")

    def note(self, variable: Variable, value: Code) -> None:
        """Record that the local of a variable gets a value."""
        facts = self.facts
        for known, holds in (
            (facts.nullable, value.nullable),
            (facts.signed, value.is_signed and variable.type.is_integer),
        ):
            if holds and variable not in known:
                known.add(variable)
                self.is_valid &= facts.is_pessimistic or variable not in self._read

    def read(self, reference: Reference) -> Code:
        """The value of a variable or of a declared field."""
        variable = reference.variable
        name, nullable, _ = held = self.held(variable)
        if variable in self.facts.buffered:
            return Code(self.call(parts.whole, name), nullable)
        if variable.type.attributes is None:
            return held
        at = reference.position
        source = self.call(Record, name, self.constant(shape_of(variable.type))) if at is None else f"{name}[{at}]"
        if at is None and self.follows(variable):
            source = f"({source} if type({name}) is tuple else {name})"
        elif nullable:
            source = f"(None if {name} is None else {source})"
        if at is None:
            self._tuples[source] = name
        return Code(source, nullable or at is not None)

    def type_of(self, target: Reference) -> SqlType | None:
        """The type that `store` needs for a target. None asks for a `Typed` value."""
        if target.field is None:
            return target.variable.declared
        return None if self.follows(target.variable) else self.field_type(target)

    def field_type(self, target: Reference) -> SqlType | None:
        """The type that `store_field` needs, or None if that cannot assign the field."""
        variable, at = target.variable, target.position
        return None if at is None or variable.declared is not variable.type else declared_fields(variable.type)[at]

    def store(self, target: Reference, value: Code, *, is_tested: bool = False) -> None:
        """Assign a value of the type that `type_of` gives. If `is_tested`, `is_current` has chosen its version."""
        variable, guard = target.variable, self.target_guard(target)
        if guard:
            value = value._replace(source=self._as_local(value.source))
            guard = CURRENT if is_tested and target.field is None else guard
        if target.field is None:
            new = value if variable.type.attributes is None else self.fields(value)
            self.hold(variable, new._replace(source=f"({new.source} if {guard} else {value.source})") if guard else new)
        elif (kind := self.field_type(target)) is None:
            self.store_part(variable, value.source, [self.constant(target.field)])
        else:
            with self.guarded(guard, partial(self.store_part, variable, value.source, [self.constant(target.field)])):
                self.store_field(target, self.untyped(value.source, kind) if guard else value.source)

    def assign(self, variable: Variable, sql: Sql) -> None:
        """``variable := expression``."""
        whole, declared = Reference(variable), variable.declared
        if not (variable.is_row and self.follows(variable) and self.is_inlined(sql, declared)):
            self.store(whole, self.value_for(variable, sql))
            return
        # Only guarded code relies on the facts of this variable, so a later NULL matters only to NOT NULL.
        late = self.from_typed(variable, self.retyped_value(sql))._replace(nullable=variable.not_null)
        with self.guarded(self.is_current(), partial(self.hold, variable, late)):  # `store` would test it again.
            self.hold(variable, self.fields(self.compiled(sql, declared)))

    def assign_field(self, target: Reference, sql: Sql) -> None:
        """``variable.field := expression``."""
        if (kind := self.field_type(target)) is None or not self.is_inlined(sql, kind):
            self.store(target, self.value(sql, self.type_of(target)))
            return
        path = [self.constant(target.field)]
        with self.guarded(
            self.target_guard(target), lambda: self.store_part(target.variable, self.retyped_value(sql), path)
        ):
            self.store_field(target, self.value(sql, kind).source)

    def untyped(self, typed: str, declared: SqlType) -> str:
        """Source that converts the `Typed` value of a local."""
        casts, kind = self.environment.casts, self.constant(declared)
        return f"({typed}[0] if {typed}[1] is {kind} else {self.call(casts.value, 'txn', typed, kind)})"

    def store_field(self, target: Reference, value: str) -> None:
        """Assign to a field at its compiled position."""
        variable, count = target.variable, len(target.variable.type.attributes or ())
        (name, nullable, _), fields = self.held(variable), self.module.temporary()
        self.add(
            f"{fields} = [None] * {count} if {name} is None else [*{name}]" if nullable else f"{fields} = [*{name}]"
        )
        self.add(f"{fields}[{target.position}] = {value}")
        self.hold(variable, Code(f"tuple({fields})", False))

    def fields(self, record: Code) -> Code:
        """The tuple of a row value."""
        name = record.source if record.source.isidentifier() else self.module.temporary()
        first = name if name == record.source else f"({name} := {record.source})"
        source = self._tuples.get(record.source, f"(None if {first} is None else {name}.values)")
        return Code(source, record.nullable)

    def store_part(self, variable: Variable, typed: str, path: Sequence[str]) -> None:
        """Assign a `Typed` value to a part of a variable whose type is found at run time."""
        casts, whole = self.site(_current_casts), Reference(variable)
        arguments = "txn", self.constant(variable), self.read(whole).source, self.kept(typed), *path
        new = self.call(parts.assigned, casts, *arguments)
        if guard := self.guard([whole]):
            new = f"({new} if {guard} else {self.call(altered_rows.assigned, self.sites, *arguments)})"
        self.store(whole, Code(new, not variable.is_row))

    def store_element(self, variable: Variable, index: Code, sql: Sql, element: SqlType) -> None:
        """``variable[index] := expression``."""
        name, at, item = self.local(variable), self._as_local(index.source), self.module.temporary()
        new = self._as_local(self.value_for(variable, sql, element).source)
        if self.follows(variable) and not self.is_inlined(sql, element):
            self.add(self.is_current())
        is_buffer = f"type({name}) is {self.constant(parts.Buffer)}" + f" and {at} is not None" * index.nullable
        with self.block(f"if {is_buffer} and ({item} := {at} - {name}.first) < len({name}) and {item} >= 0"):
            self.add(f"{name}[{item}] = {new}")
            self.add(f"{name}.array = None")
            self.add(f"if {at} < {name}.lower: {name}.lower = {at}")
        with self.block("else"):
            self._change(variable, parts.with_element, Code(at), Code(new))

    def store_appended(self, variable: Variable, sql: Sql) -> bool:
        """Generate ``variable := variable || element`` in place. Return False for any other assignment."""
        simple = self._bound(sql, variable.declared) if _is_plain_array(variable.declared) else None
        match simple and simple.expr:
            case Call(name="||" | "array_append", args=(Param(slot=slot), value)) if simple is not None:
                is_same = sql.inputs[simple.uses[slot].key.position] == Reference(variable)
                if (
                    is_same
                    and not value.known_type.is_array
                    and value.known_type.name == simple.uses[slot].type.name[:-2]
                ):
                    with self.guarded(self.guard(sql.inputs), partial(self.assign, variable, sql)):
                        array = variable.declared if self.environment.casts.checks_parts else variable.type
                        self._append(variable, self._inlined(sql, simple, value, array.element))
                    return True
        return False

    def _append(self, variable: Variable, value: Code) -> None:
        name, new = self.local(variable), self._as_local(value.source)
        # With a higher first subscript, the new one can overflow.
        with self.block(f"if type({name}) is {self.constant(parts.Buffer)} and {name}.first <= 1"):
            self.add(f"{name}.append({new})")
            self.add(f"{name}.array = None")
        with self.block("else"):
            self._change(variable, parts.appended, Code(new))

    def _change(self, variable: Variable, function: Callable[..., Any], *values: Code) -> None:
        self.is_valid &= variable in self.facts.buffered or variable not in self._read
        self.facts.buffered.add(variable)
        self.hold(variable, Code(self.call(function, self.local(variable), *(one.source for one in values)), False))

    # expressions

    def inputs(self, sql: Sql) -> str:
        """The source of the tuple that embedded SQL gets."""
        return tuple_of([self.read(one).source for one in sql.inputs])

    def value(self, sql: Sql, declared: SqlType | None) -> Code:
        """The value of an expression, converted to a type. The type None gives it as `Typed`."""
        return self._expression(sql, declared, "value")

    def is_inlined(self, sql: Sql, declared: SqlType | None) -> bool:
        """Whether an expression is part of the function. It then neither runs DDL nor waits for it."""
        return self._bound(sql, declared) is not None

    def condition(self, sql: Sql) -> str:
        """Source that is truthy exactly if an expression is true."""
        return self._expression(sql, BOOLEAN, "true").source

    def converted(self, value: Code, source: SqlType, declared: SqlType | None) -> Code:
        """Convert the value of a local."""
        return self.code(self.environment.casts.expression(input_at(0, source, value.nullable), declared), [value])

    def known(self, sql: Sql) -> Expr | None:
        """An expression as it was bound, if it is part of the function."""
        simple = self._bound(sql, None)
        return simple and simple.expr

    def _bound(self, sql: Sql, declared: SqlType | None) -> Simple | None:
        if sql not in self.facts.bound:
            self.facts.bound[sql] = None
            # A deferred expression would copy an array after each change of an element.
            defers = self.defers and not any(_is_plain_array(one.variable.type) for one in sql.mentions)
            if not defers and not any(one.variable.is_dynamic for one in sql.mentions):
                environment = self.environment
                variables = VisibleVariables(sql, environment.on_conflict)
                with suppress(Error):  # It is an error only if the expression is reached.
                    simple = bind_simple(sql, variables, self._names, declared)
                    if simple is not None and may_be_inlined(simple):
                        self.facts.bound[sql] = simple
        return self.facts.bound[sql]

    def _expression(self, sql: Sql, declared: SqlType | None, mode: str) -> Code:
        code, guard = self.compiled(sql, declared, mode), self.guard(sql.inputs)
        return Code(f"({self.retyped_value(sql, declared)} if not {guard} else {code.source})") if guard else code

    def compiled(self, sql: Sql, declared: SqlType | None, mode: str = "value") -> Code:
        """Like `value`, where the `guard` of the expression holds."""
        simple = self._bound(sql, declared)
        if simple is None:
            if (key := (sql.text, sql.shown, sql.scope, sql.keeps_domain, declared)) not in self._deferred:
                self._deferred[key] = ExpressionCode(self.environment.casts, sql, declared)
            site = self.site(Expression, code=self._deferred[key])
            return Code(f"{site}.run(txn, {self.inputs(sql)})", declared is not None)
        return self._inlined(sql, simple, simple.expr, declared, mode)

    def _inlined(self, sql: Sql, simple: Simple, whole: Expr, declared: SqlType | None, mode: str = "value") -> Code:
        inputs = sql.inputs
        references = [inputs[variable.key.position] for variable in simple.uses]
        sources: list[Code] = []

        def input_of(value: Code, kind: SqlType | None) -> Expr:
            sources.append(value)
            return input_at(len(sources) - 1, kind, value.nullable)

        def from_locals(expr: Expr) -> Expr | None:
            match expr:
                case Param():
                    return input_of(self.read(references[expr.slot]), expr.type)
                case Call(args=(Param() as array, *rest)) if expr.name in parts.READERS and len(rest) < 2:
                    variable, field = references[array.slot]
                    if field is None and _is_plain_array(variable.type):
                        args = input_of(self.held(variable), array.type), *rewrite(tuple(rest), from_locals)
                        template, read = parts.READERS[expr.name]
                        return replace(
                            expr, template=template, args=args, names=(("read", read), ("Buffer", parts.Buffer))
                        )
            return None

        def generated() -> Code:
            return self.code(
                self.environment.casts.expression(rewrite(whole, from_locals), declared, simple.domain), sources, mode
            )

        return deeply(generated)

    def code(self, expr: Expr, inputs: Sequence[Code], mode: str = "value") -> Code:
        """One Python expression. Code that needs lines of its own becomes a separate function."""
        module, sources = self.module, [one.source for one in inputs]
        expr, low, _ = narrowed(expr, {at for at, one in enumerate(inputs) if not one.is_signed})
        frame = Frame(module, module.root.lines, {}, {(INPUTS, at): source for at, source in enumerate(sources)})
        source = getattr(RowsCompiler(module).streams.expressions(frame), mode)(expr)
        if module.root.lines or module.clocks:
            for made in (module.root.lines, module.clocks, module.hoisted):
                made.clear()
            source = self.call(function_of(expr, self.environment.casts.dictionary), "txn", tuple_of(sources))
        return Code(source, expr.nullable, low < 0)


def tuple_of(sources: Sequence[str]) -> str:
    """The source of a tuple."""
    return f"({''.join(f'{source}, ' for source in sources)})"


def _current_casts(sites: Sites) -> Casts:
    """A field of a ``record`` may have a domain that the routine does not depend on."""
    return Casts(sites.host.names().dictionary, checks_parts=sites.environment.casts.checks_parts)


def _is_plain_array(kind: SqlType | None) -> bool:
    return kind is not None and kind.is_array and not is_vector(kind)
