"""Runs the SQL that a PL/pgSQL routine embeds. Each piece is prepared when it is first reached.

The types of most variables are fixed. A ``record`` can change its shape, so SQL that names one is prepared once for
each shape.
"""

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.ir.expressions import Call, Expr, Param
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.engine.query.semantics.code_cache import CodeCache
from exdbsql.engine.query.semantics.plan_dependencies import NameStates, PlanDependencies, name_states
from exdbsql.engine.query.semantics.plan_shapes import make_room
from exdbsql.engine.routines.casts import Casts, RowFunction, Typed, function_of, input_at
from exdbsql.engine.routines.errors import add_context, fail
from exdbsql.engine.routines.inputs import (
    Key,
    Parameters,
    Simple,
    Sites,
    VisibleVariables,
    bind_simple,
    may_be_inlined,
    parameter_type,
)
from exdbsql.engine.routines.narrowing import narrowed
from exdbsql.engine.routines.results import Finish, Loop, ResultRows, SingleValue
from exdbsql.engine.txn.routine_host import NestedStatement, Variable, Variables
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.statements import first_keywords, split_statements
from exdbsql.schema.model.names.named_routines import reached_by_definitions
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.nodes import Sql
from exdbsql.schema.plpgsql.source import SELECT
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.record import Shape

_MAX_PREPARED: Final = 32
_REFUSALS: Final = (" in PL/pgSQL", "transaction commands is not implemented")
"""The ends of the messages with which the host refuses a kind of statement. These errors do not quote it."""

_BoundCode = tuple[Simple | None, RowFunction | None]
"""The bound expression if it reads no table, and its function if it needs no statement."""


class Embedded:
    """A statement. ``run(txn, inputs)`` returns what `finish` makes of its outcome.

    Without `finish` it is not run. The result is then the prepared statement with its values.
    """

    def __init__(self, sites: Sites, sql: Sql, finish: Finish | None, row_limit: int | None = None) -> None:
        self._sites, self._sql, self._finish, self._row_limit = sites, sql, finish, row_limit
        self._records = sql.records
        self._by_shapes: dict[tuple[Shape | None, ...], RowFunction] = {}
        self._statement: NestedStatement | None = None
        self.run: RowFunction = self._select

    def revalidate(self, states: NameStates) -> bool:
        """Whether the prepared statement stays valid after DDL.

        A statement with several shapes of records is prepared again, because only the latest one can be checked. So is
        one without `finish`: its caller runs it, and an error about privileges would then lack the statement's text.
        """
        has_one_form = len(self._by_shapes) == 1 and self._finish is not None
        return has_one_form and (self._statement is None or self._statement.revalidate())

    def _select(self, txn: Transaction, inputs: Row) -> Any:
        shapes = tuple(None if inputs[at] is None else inputs[at].shape for at in self._records)
        function = self._by_shapes.get(shapes)
        if function is None:
            try:
                function = self._prepared(VisibleVariables(self._sql, self._sites.environment.on_conflict, shapes))
            except Error as error:
                self._by_shapes.clear()
                _attribute(error, self._sql.text, self._sql.shown)
                raise
            make_room(self._by_shapes, _MAX_PREPARED)
            self._by_shapes[shapes] = function
        self.run = function
        for at, shape in zip(self._records, shapes, strict=True):
            self.run = _guarded(self.run, at, shape, self._select)
        return function(txn, inputs)

    def _prepared(self, variables: VisibleVariables) -> RowFunction:
        variables.row_limit = self._row_limit
        self._statement, function = _statement(self._sites, self._sql.text, variables, self._sql.shown, self._finish)
        return function


class ExpressionCode:
    """What all sessions share of an `Expression`. The type None gives its value as `Typed`."""

    def __init__(self, casts: Casts, sql: Sql, declared: SqlType | None) -> None:
        self.sql, single = sql, SingleValue(casts, declared, sql)
        self.finish: Finish = partial(_as_parameter, single) if sql.keeps_domain else single
        self._casts, self._declared, self._cache = casts, declared, CodeCache(_MAX_PREPARED)

    def get(self, variables: VisibleVariables, names: Names) -> tuple[PlanDependencies, _BoundCode]:
        """The dependencies and the code for the present shapes of the variables."""
        return self._cache.get(tuple(variables.shapes.values()), names, partial(self._compiled, variables))

    def _compiled(self, variables: VisibleVariables, names: Names) -> _BoundCode:
        try:
            simple = bind_simple(self.sql, variables, names, self._declared)
        except Error as error:
            if error.sqlstate != sqlstate.UNDEFINED_FUNCTION:  # The session also knows the functions in Python.
                raise
            simple = None
        if simple is None or simple.needs_statement:
            return simple, None
        keys: list[Key] = [variable.key for variable in simple.uses]

        def from_inputs(expr: Expr) -> Expr | None:
            if not isinstance(expr, Param):
                return None
            position, field, _ = keys[expr.slot]
            if field is None:
                return input_at(position, expr.type)
            return Call(expr.type, True, "field", f"{{0}}.values[{field}]", (input_at(position, expr.type, False),))

        value = self._casts.expression(rewrite(simple.expr, from_inputs), self._declared, simple.domain)
        function = function_of(narrowed(value, ()).expr, names.dictionary)
        is_folded = simple.is_independent and not (simple.uses or may_be_inlined(simple))
        return simple, _with_context(function, self.sql.shown) if is_folded else function


class Expression(Embedded):
    """An expression that is not part of the routine's own code."""

    def __init__(self, sites: Sites, code: ExpressionCode) -> None:
        super().__init__(sites, code.sql, code.finish)
        self._code = code
        self._dependencies: PlanDependencies | None = None

    def revalidate(self, states: NameStates) -> bool:
        needed = self._dependencies
        is_valid = needed is not None and needed.path == states.names.path and needed.hold(states, {})
        return is_valid and super().revalidate(states)

    def _prepared(self, variables: VisibleVariables) -> RowFunction:
        sites, sql, names = self._sites, self._sql, self._sites.host.names()
        self._dependencies, (simple, function) = self._code.get(variables, names)
        if simple is None or function is None:
            shown = sql.shown if simple is None else ""
            self._statement, function = _statement(sites, sql.text, variables, shown, self._finish)
            return function
        if simple.is_independent:
            return function
        sites.host.prepare(sql.text, variables, read_only=sites.environment.is_read_only)  # checks the privileges

        def while_current(txn: Transaction, inputs: Row) -> Any:
            now = sites.host.names()
            if now.dictionary is names.dictionary and (now.path is names.path or now.path == names.path):
                return function(txn, inputs)
            self._by_shapes.clear()
            return self._select(txn, inputs)

        return while_current


class Dynamic:
    """EXECUTE. The inputs of `run` are the text, and then the `Typed` values after USING."""

    def __init__(self, sites: Sites, node: nodes.Dynamic, finish: Finish | None, may_have_several: bool) -> None:
        self._sites, self._finish, self._may_have_several = sites, finish, may_have_several
        self._node = node
        self._prepared: dict[tuple[Any, ...], RowFunction] = {}

    def run(self, txn: Transaction, inputs: Row) -> Any:
        """As ``Embedded.run``."""
        text, using = inputs[0], inputs[1:]
        if text is None:
            fail(sqlstate.NULL_VALUE_NOT_ALLOWED, "query string argument of EXECUTE is null")
        values, types = tuple(value for value, _ in using), tuple(kind for _, kind in using)
        function = self._prepared.get((text, types))
        if function is None:
            try:
                parts = [part.text for part in split_statements(text)]
            except Error as error:
                _attribute(error, text, "")
                raise
            if len(parts) != 1 and not self._may_have_several:
                fail(sqlstate.INVALID_CURSOR_DEFINITION, "cannot open multi-query plan as cursor")
            if not parts:
                assert self._finish is not None
                return self._finish(txn, None, 0, ())
            for part in parts[:-1]:
                self._prepare(part, text, types, lambda *_: None)(txn, values)
            function = self._prepare(parts[-1], text, types, self._finish)
            self._sites.check_command(self._node, parts[-1])
            if len(parts) == 1:
                make_room(self._prepared, _MAX_PREPARED)
                self._prepared[text, types] = function
        return function(txn, values)

    @cached_property
    def _computes_stored_values(self) -> bool:
        """Whether a table, an index or a type may call the routine. Its results must stay those of the releases."""
        environment, dictionary = self._sites.environment, self._sites.host.names().dictionary
        return environment.counts_steps or environment.routine_name in reached_by_definitions(dictionary)[0]

    def _prepare(self, part: str, text: str, types: Sequence[SqlType], finish: Finish | None) -> RowFunction:
        shown = f'SQL statement "{text}"'
        if any(isinstance(one, Domain) for one in types) and self._computes_stored_values:
            types = [base_and_domain(one)[0] for one in types]
        try:
            function = (
                None if _is_select_into(part) else _statement(self._sites, part, Parameters(types), shown, finish)[1]
            )
        except Error as error:
            _attribute(error, part, shown)
            raise
        if function is None:
            hint = "You might want to use EXECUTE ... INTO or EXECUTE CREATE TABLE ... AS instead."
            fail(sqlstate.FEATURE_NOT_SUPPORTED, "EXECUTE of SELECT ... INTO is not implemented", hint)
        return function


def discard_outdated(sites: Sites) -> None:
    """Discard the sites that DDL may have outdated. They are made again when they are reached."""
    names = sites.host.names()
    states = name_states(names.dictionary, names.path)
    for number, site in list(sites.items()):
        if not (isinstance(site, Embedded) and site.revalidate(states)):
            del sites[number]


def _statement(
    sites: Sites, text: str, variables: Variables, shown: str, finish: Finish | None
) -> tuple[NestedStatement, RowFunction]:
    is_dynamic = isinstance(variables, Parameters)
    statement = sites.host.prepare(text, variables, read_only=sites.environment.is_read_only, is_dynamic=is_dynamic)
    uses, pick = statement.uses, _picker(statement.uses)
    is_part_of_statement, is_loop = isinstance(finish, ResultRows), isinstance(finish, Loop)

    def run_embedded(txn: Transaction, inputs: Row) -> Any:  # `call_stack` knows this name, and `shown`.
        nonlocal uses, pick
        if statement.uses is not uses:
            uses, pick = statement.uses, _picker(statement.uses)
        values = pick(inputs)
        if finish is None:
            return statement, values
        try:
            outcome = sites.host.loop_rows(txn, statement, values) if is_loop else statement.run(txn, values)
            if is_part_of_statement:
                return finish(txn, statement, outcome, values)
        except Error as error:
            _attribute(error, text, shown)
            raise
        return finish(txn, statement, outcome, values)

    return statement, run_embedded


def _as_parameter(single: SingleValue, txn: Transaction, statement: NestedStatement, *outcome: Any) -> Typed:
    value, kind = single(txn, statement, *outcome)
    return value, parameter_type(kind, next(iter(statement.record.domains), None))


def _picker(uses: Sequence[Variable]) -> Callable[[Row], Row]:
    """The function that selects the values of a statement from its inputs."""
    keys: list[Key] = [variable.key for variable in uses]
    if any(key.field is not None for key in keys):
        return lambda inputs: tuple([inputs[at] if i is None else inputs[at].values[i] for at, i, _ in keys])
    if len(keys) > 1:
        return itemgetter(*(key.position for key in keys))
    return itemgetter(slice(keys[0].position, keys[0].position + 1) if keys else slice(0))


def _guarded(function: RowFunction, at: int, shape: Shape | None, otherwise: RowFunction) -> RowFunction:
    def run(txn: Transaction, inputs: Row) -> Any:
        record = inputs[at]
        return (function if (None if record is None else record.shape) is shape else otherwise)(txn, inputs)

    return run


def _with_context(function: RowFunction, shown: str) -> RowFunction:
    """PostgreSQL computes a constant expression while it plans, so its errors name the expression."""

    def run(txn: Transaction, inputs: Row) -> Any:
        try:
            return function(txn, inputs)
        except Error as error:
            add_context(error, shown)
            raise

    return run


def _attribute(error: Error, text: str, shown: str) -> None:
    """Make an error refer to embedded SQL. Its position must not be taken for one in the client's statement."""
    if error.message.startswith('record "'):
        error.position = error.statement = None
    if error.position is None:
        add_context(error, "" if error.context is None and error.message.endswith(_REFUSALS) else shown)
        return
    skipped = 0 if shown.startswith("SQL statement") or not text.startswith(SELECT) else len(SELECT)
    error.internal_query, error.internal_position = text[skipped:], max(error.position - skipped, 0)
    error.position = error.statement = None


def _is_select_into(text: str) -> bool:
    if "into" not in text.lower() or first_keywords(text, 1) != ("SELECT",):
        return False
    tree = parse_statement(text, in_routine=True).tree
    return isinstance(tree, syntax.Select) and tree.into is not None
