"""Plans DO and CALL. They run like a change, whose rows are locked by the statements of the routine."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, cast

from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.prepare import Bound, Planner, PreparedStatement, ResultColumn
from exdbsql.engine.txn.routine_host import RoutineCall, RoutineHost
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.syntax.stored_forms import as_stored_body
from exdbsql.schema.types.utility_reader import UtilityReader


def plan_do(planner: Planner, sql: str) -> Bound:
    """Read ``DO [LANGUAGE name] code``. The code is compiled when it runs."""
    tokens = tokenize(sql)
    while tokens[-1].is_symbol(";"):
        tokens.pop()
    reader, options = UtilityReader(sql, tokens), dict[str, str]()
    reader.take()
    while not options or reader.key != END:
        option = "language" if reader.accept("language") else "body"
        is_string = (token := reader.token()) is not None and token.kind is TokenKind.STRING
        if option == "body" and not is_string:
            raise reader.error(expected="the code as a string constant")
        if option in options:
            raise ProgrammingError("conflicting or redundant options", sqlstate=states.SYNTAX_ERROR)
        options[option] = reader.take().value if is_string else reader.name("the name of a language")
    if "body" not in options:
        raise ProgrammingError("no inline code specified", sqlstate=states.SYNTAX_ERROR)
    if (language := options.get("language", "plpgsql")) in ("sql", "c", "internal"):
        raise NotSupportedError(f'language "{language}" does not support inline code execution')
    if language != "plpgsql":
        raise ProgrammingError(f'language "{language}" does not exist', sqlstate=states.UNDEFINED_OBJECT)
    bound = planner.prepare("SELECT NULL")
    statement = _procedural(
        bound.statement, kind="do", columns=None, call=partial(_do, as_stored_body(options["body"], sql))
    )
    return bound._replace(statement=statement, sql=sql)


def with_procedure(bound: Bound) -> Bound:
    """Make the plan of a CALL, which computes the inputs, call its procedure. Other plans stay as they are."""
    statement, call = bound.statement, bound.statement.procedure
    if call is None:
        return bound
    arguments = zip(call.routine.arguments, call.argument_types, strict=True)
    outputs = [(one.name, kind) for one, kind in arguments if one in call.routine.outputs]
    columns = tuple(ResultColumn(name or f"column{at}", kind) for at, (name, kind) in enumerate(outputs, 1))
    run = partial(_call, statement.call, call, len(columns))
    return bound._replace(statement=_procedural(statement, columns=columns or None, call=run))


def _call(inputs: Callable[..., Any], call: RoutineCall, outputs: int, transaction: Transaction, values: Any) -> Any:
    (row,) = inputs(transaction, values)
    result = cast(RoutineHost, transaction.given_values.host).call(transaction, call, row)
    return outputs and [tuple(result)]


def _procedural(statement: PreparedStatement, **changes: Any) -> PreparedStatement:
    unknown: dict[str, Any] = {name: Lazy() for name in ("read", "stream", "is_restartable", "is_short")}
    return replace(statement, writes=True, calls_routines=True, **unknown, **changes)


def _do(body: str, transaction: Transaction, values: tuple[Any, ...]) -> int:
    cast(RoutineHost, transaction.given_values.host).do(transaction, body)
    return 0
