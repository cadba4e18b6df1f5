"""Runs a FunctionCall message as the statement ``SELECT function($1, ...)``. Clients use it for large objects."""

from functools import partial
from typing import Final

from exdbsql.common.result import Answer
from exdbsql.engine.query.binder.system.system_relations import new_source
from exdbsql.engine.query.catalog.procedures import Procedures
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.output import Output, remember
from exdbsql.pgwire.statements import ParsedStatement
from exdbsql.scheduling.executors import Executor
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.sqlstate import UNDEFINED_FUNCTION

_ROW_HEADER_BYTES: Final = 7
"""What follows these bytes in a DataRow of one column is the body of a FunctionCallResponse."""


class FunctionCalls:
    """The calls of one connection."""

    def __init__(self, executor: Executor, output: Output) -> None:
        self._executor, self._session, self._output = executor, executor.session, output
        self._statements: dict[int, ParsedStatement] = {}

    def call(self, body: bytes) -> None:
        """Run a call, and add its response to the output."""
        oid, arguments = frontend.function_call(body)
        self._session.block.check_not_failed()
        statement, output = self._statements.get(oid), self._output
        if statement is None or not statement.is_current(self._session):
            statement = self._executor.offload_statement(partial(self._statement, oid))
            remember(self._statements, oid, statement)
        values = output.date_style.run(statement.decode, arguments, output.encoding)
        frontend.binary_flags(statement.result_formats, 1, "columns")  # An invalid format must prevent the call.
        self._executor.run(statement.text, values, False, self._respond, statement.result_formats)

    def _statement(self, oid: int) -> ParsedStatement:
        procedures = Procedures(new_source(self._session.names))
        if (found := procedures.find(oid)) is None:
            raise ProgrammingError(f"function with OID {oid} does not exist", sqlstate=UNDEFINED_FUNCTION)
        if found.kind != "f" or found.routine.returns_set:
            raise NotSupportedError(f'cannot call function "{found.name}" via fastpath interface')
        inputs = [one for one in found.routine.arguments if one.mode != "out"]
        slots = ", ".join(f"{'VARIADIC ' * (one.mode == 'variadic')}${at}" for at, one in enumerate(inputs, 1))
        sql = f"SELECT {quote_name(found.schema)}.{quote_name(found.name)}({slots})"
        return ParsedStatement(self._session, sql, [procedures.type_oid(found, one.type) for one in inputs])

    def _respond(self, answer: Answer, formats: bytes) -> None:
        (shape, rows, _, _), output, row = answer, self._output, bytearray()
        assert rows is not None
        output.row_formats[shape, formats].write(row, rows, 0, 1, 1)
        output.add_notices()
        output.buffer += backend.message(b"V", bytes(row[_ROW_HEADER_BYTES:]))
