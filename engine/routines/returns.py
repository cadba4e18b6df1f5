"""Generates the code of RETURN, RETURN NEXT and RETURN QUERY."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, Literal, NamedTuple

from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.ir.expressions import Const, Param
from exdbsql.engine.routines import altered_rows, results
from exdbsql.engine.routines.altered_rows import CURRENT
from exdbsql.engine.routines.builder import Code, tuple_of
from exdbsql.engine.routines.commands import Commands
from exdbsql.schema import sqlstate
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.nodes import Reference
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.pseudo_types import VOID
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.record import Record

RESULTS: Final = "results"
"""The local that collects the result of a function that returns a set."""


class Result(NamedTuple):
    """What a routine returns.

    Attributes:
        type: of its value, or of each value of a set. For a trigger it is the row type of the relation.
        form: the value of a ``statement trigger`` is ignored, and a ``row trigger`` returns a tuple.
        outputs: the output arguments. They are the fields of a row unless there is one that has the type itself.
    """

    type: SqlType
    form: Literal["value", "set", "row trigger", "statement trigger"] = "value"
    outputs: Sequence[nodes.Variable] = ()
    has_row_of_outputs: bool = False


class Returns:
    """Generates these statements for one routine. `title` names it in the context of errors."""

    def __init__(self, commands: Commands, result: Result, title: str) -> None:
        self._commands, self._builder, self._result, self._title = commands, commands.builder, result, title
        self._follows = result.form in ("value", "set") and commands.builder.follows(result.type)

    def at_end(self) -> None:
        """The code after the last statement."""
        builder, result = self._builder, self._result
        builder.context = self._title
        if result.form == "set" or result.outputs or result.type == VOID:
            self.return_(nodes.Return(None))
        else:
            what = "function" if result.form == "value" else "trigger procedure"
            message = f"control reached end of {what} without RETURN"
            builder.add(builder.failure(sqlstate.FUNCTION_EXECUTED_NO_RETURN, message))

    def return_(self, node: nodes.Return) -> None:
        builder, result = self._builder, self._result
        if node.value is None:
            builder.add(f"return {RESULTS if result.form == 'set' else self._outputs()}")
        elif result.form == "value":
            casting = f"{self._title} while casting return value to function's return type"
            mismatch = "returned record type does not match expected record type"
            builder.add(f"return {self._value(node.value, mismatch, casting)}")
        elif (variable := self._row_variable(node.value)) is not None and not builder.follows(variable):
            builder.add(f"return {builder.local(variable) if result.form == 'row trigger' else None}")
        elif result.form == "row trigger":
            mismatch = "returned row structure does not match the structure of the triggering table"
            record = self._value(node.value, mismatch, f"{self._title} during function exit")
            builder.add(f"return {builder.fields(Code(record)).source}")
        else:
            builder.add(self._commands.typed(node.value))
            builder.add("return None")

    def return_next(self, node: nodes.ReturnNext) -> None:
        mismatch, builder = "wrong record type supplied in RETURN NEXT", self._builder
        value = self._outputs() if node.value is None else self._value(node.value, mismatch, builder.context)
        builder.add(f"{RESULTS}.append({value})")

    def return_query(self, node: nodes.ReturnQuery) -> None:
        builder, commands = self._builder, self._commands
        finish = results.ResultRows(commands.environment.casts, self._result.type, self._follows)
        if self._result.has_row_of_outputs and not commands.environment.counts_steps:
            outputs = enumerate(self._result.outputs)
            finish.domains = {at: one.declared for at, one in outputs if one.declared is not one.type}
        rows = builder.kept(commands.run(node.query, finish))
        builder.add(f"{RESULTS} += {rows}")
        commands.count(f"len({rows})")

    def _outputs(self) -> str:
        builder, result = self._builder, self._result
        values = list(map(self._as_compiled, result.outputs))
        if result.has_row_of_outputs:
            return builder.call(Record, tuple_of(values), builder.constant(shape_of(result.type)))
        return values[0] if values else builder.constant("")

    def _as_compiled(self, variable: nodes.Variable) -> str:
        """The value of a variable, in the version of its type that the caller expects."""
        builder = self._builder
        value = builder.read(Reference(variable)).source
        if not builder.follows(variable):
            return value
        converted = builder.call(
            altered_rows.in_version, builder.present_casts(), "txn", builder.constant(variable.type), value
        )
        return f"({value} if {CURRENT} else {converted})"

    def _row_variable(self, sql: nodes.Sql) -> nodes.Variable | None:
        """The variable that an expression consists of, if it has the type of the result."""
        expr, inputs = self._builder.known(sql), sql.inputs
        is_whole = isinstance(expr, Param) and len(inputs) == 1 and inputs[0].field is None
        return inputs[0].variable if is_whole and inputs[0].variable.type == self._result.type else None

    def _value(self, sql: nodes.Sql, mismatch: str, casting: str) -> str:
        """Compute a result, and return the source that converts it. `casting` is the context of that source."""
        builder, declared = self._builder, self._result.type
        if (variable := self._row_variable(sql)) is not None and builder.follows(variable):
            return self._as_compiled(variable)
        if base_and_domain(declared)[1] is not None and builder.environment.casts.trusts_domains:
            sql = replace(sql, keeps_domain=True)  # See `needed_type`.
        expr, casts = builder.known(sql), builder.environment.casts
        kind = None if expr is None or builder.guard(sql.inputs) or isinstance(expr.type, Domain) else expr.type
        if kind is not None and (kind == declared or not base_and_domain(declared)[0].is_record):
            value = builder.value(sql, kind)
            name, builder.context = builder.kept(value.source), casting
            return builder.converted(Code(name, value.nullable), kind, declared).source
        if isinstance(expr, Const) and expr.value is None and base_and_domain(declared)[1] is None:
            return "None"
        typed = builder.kept(self._commands.typed(sql))
        if base_and_domain(declared)[0].is_record:
            builder.add(builder.call(results.require_row, typed))
            builder.context = casting
            return builder.call(
                results.returned_row(casts, declared, mismatch, self._follows), builder.host, "txn", typed
            )
        builder.context = casting
        return builder.untyped(typed, declared)
