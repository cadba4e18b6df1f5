"""Runs and validates routines in the language SQL. The host plans each statement when it first runs.

A text is valid only in its dictionary. A running function therefore checks its body before it uses a new plan, and
continues with the present body. A call follows its routine by OID.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import starmap
from typing import Any, Final

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.bind_statement import result_columns
from exdbsql.engine.query.binder import domain_casts
from exdbsql.engine.query.binder.routines.routine_calls import typed_call
from exdbsql.engine.query.binder.scalars import field_domains
from exdbsql.engine.query.codegen.function import compile_function, expression_compiler
from exdbsql.engine.query.functions.conversions import apply_modifiers, can_assign, convert, record_call
from exdbsql.engine.query.functions.type_versions import in_version, present_type
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.partition_rows import as_parent_row
from exdbsql.engine.query.semantics.polymorphism import Polymorphism
from exdbsql.engine.query.semantics.routine_bodies import OutdatedBodyError, SqlArguments, body_statements
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.routines.casts import declared_fields, needed_type
from exdbsql.engine.txn.routine_host import NestedStatement, RoutineCall, RoutineFunction, RoutineHost
from exdbsql.schema.errors import ConflictError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, Routine
from exdbsql.schema.syntax.parse import is_utility, parse_statement
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.pseudo_types import POLYMORPHIC, VOID
from exdbsql.schema.types.sql_types import RECORD, TEXT, SqlType, record_of

_TRANSACTION_CONTROL: Final = frozenset(
    {"BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", "SAVEPOINT", "RELEASE"}
)

_Columns = Sequence[tuple[str, SqlType]]


def compile_sql(call: RoutineCall, host: RoutineHost) -> RoutineFunction:
    """The function that runs the body of a routine."""
    return _SqlFunction(call, host).run


class _SqlFunction:
    """One routine, for the types of one call."""

    def __init__(self, call: RoutineCall, host: RoutineHost) -> None:
        self._call, self._host = call, host
        self._texts = [statement.text for statement in body_statements(call.routine)]
        self._statements: list[NestedStatement | None] = [None] * len(self._texts)
        self._has_result = call.result_type != VOID
        self._converter: tuple[_Columns | None, Callable[[Any, Any], Any]] | None = None
        self._successor: tuple[Dictionary, _SqlFunction] | None = None

    def run(self, txn: Any, *inputs: Any, first: int = 0) -> Any:
        """As `RoutineFunction`. The statements before `first` have run."""
        if self._successor is not None and not first and self._successor[0] is self._host.names().dictionary:
            return self._successor[1].run(txn, *inputs)
        rows: Any = ()
        columns, place = None, 0
        try:
            for at, statement in enumerate(self._statements[first:], first):
                if statement is None:
                    place, statement = 0, self._prepared(at)
                place = at + 1
                rows = statement.run(txn, tuple([inputs[variable.key] for variable in statement.uses]))
                columns = statement.columns
            if not self._has_result:
                return [] if self._call.routine.returns_set else None
            place, converter = 0, self._converter
            if converter is None or converter[0] != columns:
                names, last = self._host.names(), self._statements[-1] if columns else None
                domains = last.record.domains if last and not names.path.is_stored else ()  # An index keeps its keys.
                made = _result_function(self._call, columns, names.dictionary, domains)
                converter = self._converter = columns, made
            place, convert = len(self._texts), converter[1]
            if self._call.routine.returns_set:
                return [convert(txn, row) for row in rows]
            return convert(txn, rows[0]) if rows else None
        except OutdatedBodyError as outdated:
            self._successor = outdated.dictionary, self._present(outdated.dictionary, at)
            return self._successor[1].run(txn, *inputs, first=at)
        except Error as error:
            if error.position is not None:
                error.internal_query, error.internal_position = error.statement, error.position
                error.position = error.statement = None
            _add_context(error, self._call.routine, f" statement {place}" if place else " during startup")
            raise

    def _present(self, dictionary: Dictionary, done: int) -> _SqlFunction:
        """The routine as a dictionary has it, if it can continue this call after `done` statements. Else raise 40001."""
        call, old = self._call, self._call.routine
        if (new := call.routine_in(dictionary)) is not None:
            now = typed_call(dictionary, new, Polymorphism(None, TEXT))
            function = _SqlFunction(call._replace(routine=new), self._host)
            has_same_types = now.argument_types == call.argument_types and now.result_type in (call.result_type, RECORD)
            has_same_options = now.owner == call.owner and replace(new, name=old.name, body=old.body) == old
            has_same_start = function._texts[:done] == self._texts[:done] and len(function._texts) > done
            if has_same_types and has_same_options and has_same_start:
                return function
        raise ConflictError(
            f"{old.description} was changed during its call", hint="Run the transaction again."
        ) from None

    def _prepared(self, at: int) -> NestedStatement:
        routine, text = self._call.routine, self._texts[at]
        if (word := "".join(first_keywords(text, 1))) in _TRANSACTION_CONTROL:
            raise NotSupportedError(f"{word} is not allowed in an SQL function")
        takes_one_row = self._has_result and not routine.returns_set and at == len(self._texts) - 1
        arguments = SqlArguments(self._call, 1 if takes_one_row and word != "EXPLAIN" else None)
        made = self._statements[at] = self._host.prepare(text, arguments, read_only=routine.volatility != "volatile")
        return made


def _add_context(error: Error, routine: Routine, place: str = "") -> None:
    line = f'SQL function "{bare_name(routine.name)}"{place}'
    error.context = f"{error.context}\n{line}" if error.context else line


def validate_sql(routine: Routine, names: Names, statement: str = "") -> None:
    """Bind the body of a new routine and check its result. A body with polymorphic arguments is only parsed.

    `names` has the routine itself. An error gets its position in `statement`, if that has the body as it is.
    """
    is_polymorphic = any(argument.type in POLYMORPHIC for argument in routine.arguments)
    call = None if is_polymorphic else typed_call(names.dictionary, routine, Polymorphism(None, TEXT))
    offset, columns = 0, None
    try:
        for text, offset in body_statements(routine):  # noqa: B007  # the handler uses it
            columns = None if is_utility(text) else _checked_columns(text, call, names)
        if call is not None and call.result_type != VOID:
            _result_expression(call, columns, names.dictionary)
    except Error as error:
        if error.position is not None and routine.body_form == "string" and statement.count(routine.body) == 1:
            error.position, error.statement = statement.index(routine.body) + offset + error.position, statement
        else:
            error.position = error.statement = None
            _add_context(error, routine)
        raise


def _checked_columns(text: str, call: RoutineCall | None, names: Names) -> _Columns | None:
    parsed = deeply(lambda: parse_statement(text, in_routine=True))
    if call is None:
        return None
    context = StatementContext.in_routine(parsed, names, VariableUses(SqlArguments(call)))
    context.only_checks = call.routine.body_form != "string"  # A dump creates the keys of ON CONFLICT later.
    columns = deeply(lambda: result_columns(parsed.tree, context))
    if context.procedure is not None and context.procedure.routine.outputs:
        raise NotSupportedError("calling procedures with output arguments is not supported in SQL functions")
    return None if columns is None else [(column.name, column.type or TEXT) for column in columns]


def _result_expression(
    call: RoutineCall, columns: _Columns | None, dictionary: Dictionary, domains: Sequence[Domain | None] = ()
) -> Expr:
    """The result over a row with these columns as relation 1. Raises 42P13 if they do not fit.

    It converts the rows of a routine's last statement, like PostgreSQL's ``check_sql_fn_retval``.

    The fields of the result are checked against their domains if the `domains` of the columns are given.
    """
    expected, _ = base_and_domain(call.result_type)
    result = present_type(dictionary, expected)

    def mismatch(detail: str) -> ProgrammingError:
        message = f"return type mismatch in function declared to return {call.result_type}"
        return ProgrammingError(message, sqlstate=INVALID_DEFINITION, detail=detail)

    if columns is None:
        raise mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.")
    row: list[Expr] = [Column(kind, True, 1, at, name) for at, (name, kind) in enumerate(columns)]
    is_whole = len(row) == 1 and row[0].known_type.is_record and call.routine.kind != "procedure"
    if is_whole:
        row = [as_parent_row(dictionary, row[0], result)]
    if not result.is_record or (is_whole and can_assign(row[0].known_type, result)):
        if len(row) != 1:
            raise mismatch("Final statement must return exactly one column.")
        if not can_assign(row[0].known_type, result):
            raise mismatch(f"Actual return type is {row[0].known_type.unconstrained}.")
        value = row[0] if result.is_record and not result.is_composite else _assigned(row[0], result)
        value = value if row[0].type == result or not domains else field_domains.checked(dictionary, value)
    elif result.attributes is None:
        value = record_call(record_of(columns), row)
    else:
        pairs = [
            (as_parent_row(dictionary, column, kind), kind)
            for column, (_, kind) in zip(row, result.attributes, strict=False)
        ]
        for number, (column, kind) in enumerate(pairs, 1):
            if not can_assign(column.known_type, kind):
                types = f"{column.known_type.unconstrained} instead of {kind.unconstrained}"
                raise mismatch(f"Final statement returns {types} at column {number}.")
        if len(row) != len(result.attributes):
            raise mismatch(f"Final statement returns too {'many' if len(row) > len(pairs) else 'few'} columns.")
        declared = declared_fields(result if result.is_composite else call.declared_result)
        fields = map(partial(_checked, dictionary), starmap(_assigned, pairs), declared, domains or declared)
        value = record_call(result, list(fields))
    value = value if result == expected else in_version(dictionary, value, expected)
    # See `Casts.trusts_domains`.
    is_trusted = len(domains) == 1 and any(one.type in POLYMORPHIC for one in call.routine.inputs)
    return _checked(dictionary, value, call.result_type, domains[0] if is_trusted else None)


def _checked(dictionary: Dictionary, value: Expr, declared: SqlType, given: SqlType | None) -> Expr:
    needed = needed_type(declared, given)
    return domain_casts.checked(dictionary, needed, value) if isinstance(needed, Domain) else value


def _assigned(value: Expr, target: SqlType) -> Expr:
    return apply_modifiers(convert(value, target), target, explicit=False)


def _result_function(
    call: RoutineCall, columns: _Columns | None, dictionary: Dictionary, domains: Sequence[Domain | None]
) -> Callable[[Any, Any], Any]:
    """`_result_expression` as a function of the transaction and a row."""
    module, compiler = expression_compiler(Definitions(dictionary, {}), {1: "row"})
    return compile_function(
        module, ["txn", "row"], compiler.value(_result_expression(call, columns, dictionary, domains))
    )
