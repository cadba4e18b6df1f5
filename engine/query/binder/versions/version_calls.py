"""Follows row versions into and out of the functions that a statement calls (:mod:`.version_flow`)."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from exdbsql.engine.query.binder.declared_types import DeclaredTypes
from exdbsql.engine.query.binder.versions.version_check import Bind, Parts, mentions_versions
from exdbsql.engine.query.binder.versions.version_flow import VersionFlow
from exdbsql.engine.query.binder.versions.version_values import NOTHING, Value, field, record, versions
from exdbsql.engine.query.ir.plan import Plan, output_columns
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.routine_bodies import SqlArguments, body_statements
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.txn.routine_host import RoutineCall, Variable, Variables
from exdbsql.schema.errors import DatabaseError, NotSupportedError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.parser import parse_body
from exdbsql.schema.plpgsql.source import Heading
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.types.pseudo_types import VOID
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT, SqlType, record_of

_MAX_DEPTH: Final = 4
_EMPTY: Final = nodes.Sql("SELECT", nodes.Scope(None, nodes.Label("")), (), "")


def check_versions(context: StatementContext, parts: Parts, bind: Bind) -> None:
    """Raise 0A000 if a statement takes ``xmin`` for a transaction ID. `bind` binds the statements of functions."""
    VersionFlow(context, _Functions(bind).result).statement(*parts)


def check_block(names: Names, routine: Routine, block: nodes.Block, texts: Mapping[int, str], bind: Bind) -> None:
    """Like `check_versions`, for a PL/pgSQL body. `texts` has the commands of EXECUTE, by the `id` of their nodes."""
    context, functions = StatementContext.of(parse_statement("SELECT"), names.dictionary, ()), _Functions(bind)
    context.names = names
    functions.block(VersionFlow(context, functions.result), RoutineCall(routine, (), VOID), block, _Locals({}), texts)


class _Functions:
    """Analyzes the bodies of functions. A statement that does not bind now reports its error when it runs."""

    def __init__(self, bind: Bind) -> None:
        self._bind = bind

    def result(self, caller: VersionFlow, call: RoutineCall, args: list[Value]) -> Value:
        routine, context = call.routine, caller.context
        if routine in context.inlining or len(context.inlining) >= _MAX_DEPTH:
            return NOTHING
        if not versions(*args) and not mentions_versions(context.dictionary, routine.body):
            return NOTHING
        if routine.language == "plpgsql":
            return self._procedural(caller, call, args)
        result = NOTHING
        for one in body_statements(routine) if routine.language == "sql" else ():
            result = _as(call.result_type, *self._row(caller, call, one.text, SqlArguments(call), args.__getitem__))
        return result

    def _row(
        self, caller: VersionFlow, call: RoutineCall, text: str, variables: Variables, value_of: Callable[..., Value]
    ) -> tuple[Value, SqlType]:
        """The result row of one statement, and its type."""
        outer, uses = caller.context, VariableUses(variables)
        try:
            parsed = parse_statement(text, in_routine=True)
            context = StatementContext.in_routine(parsed, outer.session_names or outer.names, uses)
            context.inlining, context.only_checks = (*outer.inlining, call.routine), True
            main, ctes = self._bind(parsed.tree, context)
        except DatabaseError:
            return NOTHING, record_of(())
        columns = output_columns(main) if isinstance(main, Plan) else main.returning.columns if main.returning else ()
        given, row = [value_of(one.key) for one in uses.uses], NOTHING
        # A statement of PL/pgSQL that gets no version checks itself, and only if it runs.
        with suppress(*() if versions(*given) or call.routine.language == "sql" else (NotSupportedError,)):
            row = record(VersionFlow(context, self.result, caller, given).statement(main, ctes))
        if context.procedure is not None:
            self.result(
                VersionFlow(context, self.result, caller),
                context.procedure,
                [field(row, at) for at in range(len(columns))],
            )
            if isinstance(variables, _Locals) and context.procedure.routine.outputs:
                passed = {one.key for one in uses.uses}  # The procedure may have assigned them.
                variables.values = {one: value for one, value in variables.values.items() if one not in passed}
        return row, record_of((one.name, one.type or TEXT) for one in columns)

    def _procedural(self, caller: VersionFlow, call: RoutineCall, args: list[Value]) -> Value:
        """The result of a PL/pgSQL routine."""
        routine, named, inputs, outputs = call.routine, {"found": nodes.Variable("found", BOOLEAN)}, [], []
        for number, (one, kind) in enumerate(zip(routine.arguments, call.argument_types, strict=True), 1):
            named[f"${number}"] = named[one.name] = variable = nodes.Variable(one.name, kind)
            inputs += [variable] * (one.mode not in ("out", "table"))
            outputs += [variable] * (one.mode in ("out", "inout", "table"))
        scope = nodes.Scope(None, nodes.Label(bare_name(routine.name)), named)
        heading = Heading(scope.label.name, scope, routine.returns_set, call.result_type == VOID, bool(outputs))
        try:
            block = parse_body(routine.body, heading, DeclaredTypes(caller.context.catalog_names)).block
        except DatabaseError:
            return NOTHING
        state = _Locals(dict(zip(inputs, args, strict=False)))
        result = self.block(caller, call, block, state, {})
        final = [state.value(one).union(*(values.get(one, NOTHING) for values in state.returned)) for one in outputs]
        return result | (final[0] if len(final) == 1 else record(final))

    def block(
        self, caller: VersionFlow, call: RoutineCall, block: nodes.Block, state: _Locals, texts: Mapping[int, str]
    ) -> Value:
        """Follow the assignments of a PL/pgSQL body in the order of its text. Return the value of its RETURNs."""

        def run(query: nodes.Query) -> tuple[Value, SqlType]:
            if isinstance(query, nodes.Sql):
                state.scope = query.scope
                return self._row(caller, call, query.text, state, state.value)
            using = _Locals({})
            for number, (row, kind) in enumerate(map(run, query.using), 1):
                variable = nodes.Variable(f"${number}", kind.attributes[0][1] if kind.attributes else TEXT)
                using.scope = using.scope.with_variable(variable.name, variable)
                using.assign([nodes.Reference(variable)], row, kind)
            _, *tokens = tokenize(query.command.text)
            literal = tokens[0].value if [one.kind for one in tokens] == [TokenKind.STRING] else _EMPTY.text
            return self._row(caller, call, texts.get(id(query), literal), using, using.value)

        result = NOTHING
        for query, targets in _steps([block], state):
            if targets is None:
                result |= _as(call.result_type, *run(query))
            else:
                state.assign(targets, *run(query))
        return result


def _as(target: SqlType, row: Value, kind: SqlType) -> Value:
    """A result row as a value of `target`, which takes either all columns or the first."""
    is_whole = [one.is_record for _, one in kind.attributes or ()] == [True]
    return row if target.is_record and not is_whole else field(row, 0)


class _Locals(Variables):
    """The variables of a PL/pgSQL body, with their latest values."""

    on_conflict = "use_column"

    def __init__(self, values: dict[nodes.Variable, Value]) -> None:
        self.scope, self.values = _EMPTY.scope, values
        self.returned: list[dict[nodes.Variable, Value]] = []
        """The values at each RETURN, for the output arguments."""
        self.cursors: dict[nodes.Variable, nodes.Query] = {}
        self._records: dict[nodes.Variable, SqlType] = {}

    def named(self, parts: Sequence[str]) -> tuple[Variable, int] | None:
        found = self.scope.find(parts)
        return found and (Variable(found[0], self._records.get(found[0], found[0].type)), found[1])

    def numbered(self, number: int) -> Variable | None:
        found = self.named([f"${number}"])
        return found and found[0]

    def value(self, variable: nodes.Variable) -> Value:
        return self.values.get(variable, NOTHING)

    def assign(self, targets: Sequence[nodes.Reference], row: Value, kind: SqlType) -> None:
        for at, (variable, name) in enumerate(targets):
            if name is None:
                self.values[variable] = field(row, at) if at else _as(variable.type, row, kind)
                self._records[variable] = kind if variable.is_dynamic else variable.type
            else:
                old, members = self.value(variable), self._records.get(variable, variable.type).attributes or ()
                self.values[variable] = record(
                    field(row, at) if one == name else field(old, position) for position, (one, _) in enumerate(members)
                )


def _leaves_routine(node: nodes.Statement) -> bool:
    """Whether the statements after this one do not run."""
    if isinstance(node, nodes.Raise):
        return node.level == "exception"
    return isinstance(node, nodes.Return)


def _steps(body: nodes.Body, state: _Locals) -> Iterator[tuple[nodes.Query, Sequence[nodes.Reference] | None]]:
    """The SQL of a body, each with the targets of its result. None stands for the function's result."""
    for node in body:
        match node:
            case nodes.Block():
                yield from ((one.default, [nodes.Reference(one)]) for one in node.variables if one.default)
                yield from _steps([*node.body, *(one for handler in node.handlers for one in handler.body)], state)
            case nodes.If():
                yield from ((condition, ()) for condition, _ in node.branches)
                before, after = state.values, dict(state.values)
                for branch in filter(None, (*(one for _, one in node.branches), node.otherwise)):
                    state.values = dict(before)
                    yield from _steps(branch, state)
                    if not _leaves_routine(branch[-1]):
                        after.update(state.values.items() - before.items())
                state.values = after
            case nodes.Assign(path=[str(name)]):
                yield node.value, [nodes.Reference(node.variable, name)]
            case nodes.Assign():
                yield node.value, () if node.path else [nodes.Reference(node.variable)]
            case nodes.Execute() | nodes.ForQuery():
                yield node.query, node.targets
            case nodes.Foreach():
                yield node.array, node.targets
            case nodes.Open():
                state.cursors[node.cursor] = node.query
            case nodes.Fetch():
                yield state.cursors.get(node.cursor, _EMPTY), node.targets
            case nodes.Diagnostics():
                yield _EMPTY, [target for target, _ in node.items]
            case nodes.ForCursor() if node.cursor.query:
                yield node.cursor.query, [nodes.Reference(node.variable)]
            case nodes.While() | nodes.Exit() | nodes.Assert() if node.condition:
                yield node.condition, ()
            case nodes.Perform() | nodes.Call():
                yield node.query, ()
            case nodes.Raise():
                yield from ((one, ()) for one in node.arguments)
            case nodes.Return(value=None):
                state.returned.append(dict(state.values))
            case nodes.Return() | nodes.ReturnNext() if node.value:
                yield node.value, None
            case nodes.ReturnQuery():
                yield node.query, None
        if isinstance(node, nodes.Loop):
            yield from _steps(node.body, state)
