"""Compiles and validates routines, trigger functions and DO blocks in PL/pgSQL.

A body in PL/pgSQL becomes one Python function, whose code all sessions share (`RoutineHost.shared`). A session links
it to its own host and `Sites`, which hold the prepared statements. After DDL, it keeps those that are still valid.

A call reaches only a part of a long body, so each of its expressions is compiled when it is first reached. A loop is
compiled whole, like a short body, unless each iteration runs an EXECUTE.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from decimal import getcontext
from functools import partial
from itertools import count
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.bind_statement import bound_parts
from exdbsql.engine.query.binder.declared_types import DeclaredTypes
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.engine.query.binder.versions.version_check import mentions_versions
from exdbsql.engine.query.codegen.function import in_numeric_context
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.routines import errors
from exdbsql.engine.routines.altered_rows import CURRENT
from exdbsql.engine.routines.builder import Builder, Code, Facts
from exdbsql.engine.routines.casts import Casts
from exdbsql.engine.routines.commands import ROW_COUNT, Commands
from exdbsql.engine.routines.control_flow import JUMP, ControlFlow
from exdbsql.engine.routines.embedded import discard_outdated
from exdbsql.engine.routines.inputs import Environment, Sites
from exdbsql.engine.routines.returns import RESULTS, Result, Returns
from exdbsql.engine.txn.routine_host import RoutineCall, RoutineFunction, RoutineHost, TriggerCall, TriggerFunction
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import is_ddl, parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, Routine
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.nodes import Variable
from exdbsql.schema.plpgsql.parser import compilation_context, parse_body
from exdbsql.schema.plpgsql.source import Heading
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.threads.decimal_context import NumericContext
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import EVENT_TRIGGER, POLYMORPHIC, TRIGGER, VOID, is_polymorphic, is_pseudo
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, NAME, OID, RECORD, TEXT, SqlType, array_of, record_of
from exdbsql.schema.values.array import Array

Setting = Callable[[str], str]
"""Returns the value of a setting of the session."""

LONG_BODY: Final = 1000
"""In characters."""

_DEFAULTS: Final = {"plpgsql.variable_conflict": "error", "plpgsql.print_strict_params": "off"}
_INLINE: Final = Routine("inline_code_block", "procedure", language="plpgsql")
_OPTIMISTIC_PASSES: Final = 4
_CODE_BYTES: Final = 20_000
_CHARACTER_BYTES: Final = 50
_TRIGGER_VARIABLES: Final = {
    "tg_name": NAME,
    "tg_when": TEXT,
    "tg_level": TEXT,
    "tg_op": TEXT,
    "tg_relid": OID,
    "tg_relname": NAME,
    "tg_table_name": NAME,
    "tg_table_schema": NAME,
    "tg_nargs": INTEGER,
    "tg_argv": CatalogType("text[]", 1009, array_of(TEXT)),  # Its subscripts start at 0.
}

_OTHER_COMMANDS: Final = ("CLUSTER", "IMPORT", "LOAD", "MOVE", "REASSIGN", "SECURITY", "UNLISTEN", "ANALYSE")


class _Options(NamedTuple):
    """What the code depends on in a session, besides names. A body can override the first two."""

    variable_conflict: str
    print_strict_params: str
    counts_steps: bool


class _Compiled(NamedTuple):
    """The code of a body. It refers to no session."""

    routine: Routine
    body: str
    environment: Environment
    makers: Sequence[Callable[[Sites], Any]]
    function_for: Callable[[RoutineHost, Sites], Callable[..., Any]]

    def sites(self, host: RoutineHost, earlier: Sites | None = None) -> Sites:
        """The sites for a session and its present definitions. Those of `earlier` stay if they are still valid."""
        check_command = _check_row_versions(host, self.routine, self.body, self.environment.program.block)
        if earlier is None or earlier.environment is not self.environment:
            return Sites(self.makers, self.environment, host, check_command)
        earlier.check_command = check_command
        discard_outdated(earlier)
        return earlier


def compile_routine(call: RoutineCall, host: RoutineHost, setting: Setting | None) -> RoutineFunction:
    """Compile a function or procedure for the types of one call."""
    routine = call.routine
    if routine.result == TRIGGER.name:
        context = compilation_context(bare_name(routine.name), 1)
        raise NotSupportedError("trigger functions can only be called as triggers", context=context)
    return _linked(call, routine, partial(_routine_frame, call), _options(host, setting), host)


def _routine_frame(call: RoutineCall) -> _Frame:
    frame = _Frame(call.routine, call.argument_types, call.result_type)
    frame.heading = frame.heading._replace(collation=call.collation)
    for variable in (*frame.inputs, *frame.initial):
        variable.collation = call.collation_of(variable.declared)
    return frame


def compile_block(body: str, host: RoutineHost, setting: Setting) -> Callable[[Transaction], object]:
    """Compile the body of DO."""
    frame = _Frame(_INLINE, (), VOID)
    frame.heading = frame.heading._replace(is_procedure=False)
    code = frame.compile(body, host.names(), _options(host, setting), _INLINE.name, _check_syntax)
    return code.function_for(host, code.sites(host))


def compile_trigger(call: TriggerCall, host: RoutineHost, setting: Setting | None) -> TriggerFunction:
    """Compile the function of a trigger for one relation and event."""
    routine, oid = call.routine, host.names().dictionary.oid_of.relation(call.trigger.relation)
    assert routine is not None
    frame = partial(_trigger_frame, call, routine, oid)
    return _linked((call, oid), routine, frame, _options(host, setting), host)


def _trigger_frame(call: TriggerCall, routine: Routine, oid: int) -> _Frame:
    trigger = call.trigger
    _, schema, table = split_name(trigger.relation)
    values = {
        "tg_name": trigger.name,
        "tg_when": trigger.timing,
        "tg_level": "ROW" if trigger.for_each_row else "STATEMENT",
        "tg_op": call.event,
        "tg_relid": oid,
        "tg_relname": table,
        "tg_table_name": table,
        "tg_table_schema": schema,
        "tg_nargs": len(trigger.arguments),
        "tg_argv": Array(trigger.arguments).with_bounds(0) if trigger.arguments else None,
    }
    frame = _Frame(routine, (), call.row_type, values)
    frame.result = Result(call.row_type, "row trigger" if trigger.for_each_row else "statement trigger")
    old, new = frame.inputs
    if trigger.for_each_row:
        frame.present = {"INSERT": [new], "UPDATE": [old, new], "DELETE": [old]}[call.event]
    return frame


def _linked(
    key: Hashable, routine: Routine, frame: Callable[[], _Frame], options: _Options, host: RoutineHost
) -> Callable[..., Any]:
    """The function for a session. `key` identifies the frame."""

    def compiled(names: Names) -> _Compiled:
        return frame().compile(routine.body, names, options, _title(routine, names))

    code = host.shared((key, options), _CODE_BYTES + _CHARACTER_BYTES * len(routine.body), compiled)
    sites = host.linked[key] = code.sites(host, host.linked.get(key))
    return code.function_for(host, sites)


def _options(host: RoutineHost, setting: Setting | None) -> _Options:
    conflict, prints = map(setting or _DEFAULTS.__getitem__, _DEFAULTS)
    return _Options(conflict, prints, getattr(host, "counts_steps", False))


def validate_routine(routine: Routine, names: Names, statement: str) -> None:
    """Raise the errors that PostgreSQL finds in a body at CREATE. Positions refer to `statement`."""
    with _positions_in(statement, routine.body):
        parse_routine(routine, names, _check_syntax)


def parse_routine(routine: Routine, names: Names, check: Callable[[str], None]) -> nodes.Program:
    """Parse a PL/pgSQL routine without a call. `check` gets each embedded statement."""
    declared = [routine_type(names.dictionary, text) for text in (routine.result, *(a.type for a in routine.arguments))]
    _check_signature(routine, declared[0], declared[1:])
    result, *types = [
        (array_of(INTEGER) if kind.name.endswith("array") and "non" not in kind.name else INTEGER)
        if is_polymorphic(kind)
        else kind
        for kind in declared
    ]
    values = dict.fromkeys(_TRIGGER_VARIABLES) if result == TRIGGER else None
    heading = _Frame(routine, types, RECORD if result == TRIGGER else result, values).heading
    return parse_body(routine.body, heading, DeclaredTypes(names), check)


def _check_signature(routine: Routine, result: SqlType, arguments: Sequence[SqlType]) -> None:
    """Refuse the pseudo-types that PL/pgSQL has no values of."""
    for verb, allowed, types in (
        ("return", (RECORD, VOID, TRIGGER, EVENT_TRIGGER), [result]),
        ("accept", (RECORD,), arguments),
    ):
        for kind in types:
            if is_pseudo(kind) and kind not in allowed and not is_polymorphic(kind):
                raise NotSupportedError(f"PL/pgSQL functions cannot {verb} type {kind}")
    if result == TRIGGER and routine.arguments:
        hint = "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead."
        message, context = "trigger functions cannot have declared arguments", compilation_context(routine.name, 1)
        raise ProgrammingError(message, sqlstate=INVALID_DEFINITION, hint=hint, context=context)


def _check_syntax(text: str) -> None:
    """Raise the syntax errors of an embedded statement. Any other error waits until it runs."""
    words = first_keywords(text, 4)
    try:
        if is_ddl(words):
            if "TABLE" not in words and "MATERIALIZED" not in words:  # with AS, the session parses these itself
                parse_ddl(text)
        elif not any(word in _OTHER_COMMANDS for word in words[:1]):
            deeply(lambda: parse_statement(text, in_routine=True))
    except Error as error:
        if error.sqlstate == sqlstate.SYNTAX_ERROR:
            raise


def _check_row_versions(
    host: RoutineHost, routine: Routine, body: str, block: nodes.Block
) -> Callable[[nodes.Dynamic, str], None]:
    """Raise 0A000 if a body misuses ``xmin`` in a variable. The result checks again with the text of an EXECUTE."""
    checked: dict[int, str] = {}

    def check(texts: dict[int, str]) -> None:
        from exdbsql.engine.query.binder.versions.version_calls import check_block  # Few programs need it.

        check_block(host.names(), routine, block, texts, bound_parts)
        checked.update(texts)

    def check_command(node: nodes.Dynamic, text: str) -> None:
        # A check binds the whole body, which is too slow for each text of a loop.
        if id(node) not in checked and (is_reader or checked or mentions_versions(host.names().dictionary, text)):
            check({**checked, id(node): text})

    if is_reader := mentions_versions(host.names().dictionary, body):
        check({})
    return check_command


@contextmanager
def _positions_in(statement: str, body: str) -> Iterator[None]:
    """Make the position of an error in a body refer to the statement that contains it, or else to an internal query."""
    try:
        yield
    except Error as error:
        if error.position is not None:
            quoted = body.replace("'", "''")
            if body in statement:
                error.position += statement.index(body)
            elif quoted in statement:
                error.position += statement.index(quoted) + body.count("'", 0, error.position)
            else:
                error.internal_query, error.internal_position, error.position = body, error.position, None
            error.statement = None if error.position is None else statement
        raise


class _Frame:
    """The variables that exist before a body begins.

    Attributes:
        inputs: the variables that are the arguments of the Python function.
        present: those among them that are never NULL.
        initial: the values of the others.
    """

    def __init__(
        self, routine: Routine, types: Sequence[SqlType], result: SqlType, trigger: Mapping[str, Any] | None = None
    ) -> None:
        self.routine, self.found, self.is_trigger = routine, Variable("found", BOOLEAN), trigger is not None
        self.inputs: list[Variable] = []
        self.present: Sequence[Variable] = ()
        self.initial: dict[Variable, Any] = {self.found: False}
        named, outputs = {}, []
        for number, (argument, kind) in enumerate(zip(routine.arguments, types, strict=True), 1):
            variable = Variable(argument.name or f"${number}", _variable_type(kind))
            named[f"${number}"] = named[variable.name] = variable
            if argument.mode in ("out", "table"):
                self.initial[variable] = None
            else:
                self.inputs.append(variable)
            if argument.mode in ("out", "inout", "table"):
                outputs.append(variable)
        if routine.result in POLYMORPHIC and not outputs:
            self.initial[Variable("$0", _variable_type(result))] = None
        if result == EVENT_TRIGGER:
            self.inputs, result = [Variable("tg_event", TEXT), Variable("tg_tag", TEXT)], VOID
        if trigger is not None:
            self.inputs = [Variable("old", result), Variable("new", result)]
            self.initial |= {Variable(name, kind): trigger[name] for name, kind in _TRIGGER_VARIABLES.items()}
        named |= {variable.name: variable for variable in (*self.inputs, *self.initial)}
        is_row = len(outputs) > 1 or (bool(outputs) and routine.kind == "procedure")
        if is_row:
            names = (one.name or f"column{number}" for number, one in enumerate(routine.outputs, 1))
            result = record_of(zip(names, (variable.type for variable in outputs), strict=True))
        self.result = Result(result, "set" if routine.returns_set else "value", outputs, is_row)
        scope = nodes.Scope(None, nodes.Label(bare_name(routine.name)), named)
        is_procedure = routine.kind == "procedure"
        self.heading = Heading(
            scope.label.name, scope, routine.returns_set, result == VOID, bool(outputs), is_procedure
        )

    def compile(
        self, body: str, names: Names, options: _Options, title: str, check: Callable[[str], None] | None = None
    ) -> _Compiled:
        with _positions_in("", body):
            program = parse_body(body, self.heading, DeclaredTypes(names), check)
        on_conflict = program.options.get("variable_conflict") or options.variable_conflict
        prints = program.options.get("print_strict_params") or options.print_strict_params
        trusts_domains = not options.counts_steps and any(one.type in POLYMORPHIC for one in self.routine.inputs)
        casts = Casts(names.dictionary, checks_parts=not options.counts_steps, trusts_domains=trusts_domains)
        is_read_only = self.routine.volatility != "volatile"
        environment = Environment(
            self.routine.name, casts, program, is_read_only, on_conflict, prints == "on", options.counts_steps
        )
        facts = Facts()
        for passes in count():
            facts.is_pessimistic = passes >= _OPTIMISTIC_PASSES
            builder = Builder(environment, names, facts, len(body) > LONG_BODY and not options.counts_steps)
            with builder.block(f"def link({builder.host}, {builder.sites})"):
                self._generate(builder, f"PL/pgSQL function {title}")
                builder.add("return routine")
            if builder.is_valid:
                break
        for declared in {self.result.type, *(variable.declared for variable in builder.variables)}:
            casts.note_domains(declared)
        fixed = {"getcontext": getcontext, "NumericContext": NumericContext, "Error": Error}
        link = builder.module.function("link", builder.lines, **fixed, **{errors.CONTEXTS: builder.contexts})
        return _Compiled(self.routine, body, environment, builder.makers, link)

    def _generate(self, builder: Builder, title: str) -> None:
        program, commands = builder.environment.program, Commands(builder, self.found)
        builder.fixed = self.inputs if self.is_trigger else ()
        returns = Returns(commands, self.result, title)
        arguments = ", ".join(["txn", *map(builder.local, self.inputs)])
        with builder.block(f"def routine({arguments})"):
            with builder.block("if type(getcontext()) is not NumericContext"):
                builder.add(f"return {builder.call(in_numeric_context, 'routine', arguments)}")
            builder.add(f"{JUMP} = {ROW_COUNT} = 0")
            builder.add(f"{CURRENT} = True")
            if self.result.form == "set":
                builder.add(f"{RESULTS} = []")
            for variable in self.inputs:
                builder.note(variable, Code("", variable not in self.present))
                if variable.type.attributes is not None and not self.is_trigger:
                    builder.hold(variable, builder.fields(Code(builder.local(variable))))
            for variable, value in self.initial.items():
                if variable in program.used or variable in self.result.outputs:
                    builder.hold(variable, Code(builder.constant(value), value is None))
            with builder.block("try"):
                ControlFlow(commands, returns, title).body([nodes.Block(self.heading.scope.label, (), [program.block])])
                returns.at_end()
            with builder.block("except Error as error"):
                builder.add(builder.call(errors.locate, "error", errors.CONTEXTS))
                builder.add("raise")


def _variable_type(kind: SqlType) -> SqlType:
    """An argument of an anonymous row type can take rows of any other shape."""
    base = base_and_domain(kind)[0]
    return RECORD if base.is_record and not base.is_composite else kind


def _title(routine: Routine, names: Names) -> str:
    return f"{names.shown_routine(routine.name)}({str(routine).partition('(')[2]}"
