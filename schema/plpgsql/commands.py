"""Reads the statements that contain no others. Each function stops before the semicolon."""

import re
from dataclasses import replace
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.conditions import is_sqlstate, states_of
from exdbsql.schema.plpgsql.source import Source
from exdbsql.schema.syntax.reader import END, STRING

_LEVELS: Final = ("exception", "warning", "notice", "info", "log", "debug")
_OPTIONS: Final = ("errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema")
STACKED_ITEMS: Final = {
    "returned_sqlstate": "sqlstate",
    "message_text": "message",
    "pg_exception_detail": "detail",
    "pg_exception_hint": "hint",
    "pg_exception_context": "context",
    "column_name": "column",
    "constraint_name": "constraint",
    "pg_datatype_name": "datatype",
    "table_name": "table",
    "schema_name": "schema",
}
"""The items of GET STACKED DIAGNOSTICS, each with the attribute of the error."""


def read_assignment(source: Source) -> nodes.Statement:
    """Read an assignment."""
    reader, first = source.reader, source.reader.at
    variable, fields = source.assignable()
    path: list[str | nodes.Subscript] = [*fields]
    while opening := reader.accept_one_of("[", "."):
        path.append(reader.label() if opening == "." else _subscript(source))
    if not reader.accept_one_of(":=", "="):
        raise source.error_near()
    tokens = source.skip_to([";"])
    shown = f'PL/pgSQL assignment "{source.text_of(range(first, reader.at))}"'
    return nodes.Assign(variable, path, source.expression_of(tokens, shown))


def _subscript(source: Source) -> nodes.Subscript:
    reader = source.reader
    first = None if reader.key == ":" else source.expression("]", ":")
    if reader.accept("]"):
        return nodes.Subscript(None, first, False)
    reader.take()
    upper = None if reader.key == "]" else source.expression("]")
    reader.take()
    return nodes.Subscript(first, upper, True)


def read_sql(source: Source) -> nodes.Statement:
    """Read an SQL statement. Its INTO clause is replaced by spaces, which keeps the positions of errors."""
    reader, first, depth = source.reader, source.reader.at, 0
    is_routine = reader.key == "create" and bool({reader.peek(), reader.peek(3)} & {"function", "procedure"})
    changes = {"(": 1, ")": -1} | ({"begin": 1, "case": 1, "end": -1} if is_routine else {})
    targets: list[nodes.Reference] = []
    into, is_strict = range(0), False
    while reader.key != ";" or depth > 0:
        if reader.key == END:
            raise source.error_near("unexpected end of function definition")
        if reader.key == "into" and reader.keys[reader.at - 1] not in ("insert", "merge", ".", "as"):
            if targets:
                raise source.error_near("INTO specified more than once")
            start = reader.at
            targets, is_strict = _into(source)
            into = range(start, reader.at)
        else:
            depth += changes.get(reader.key, 0)
            reader.take()
    text = source.text_of(range(first, reader.at))
    if into:
        at, length = reader.tokens[into[0]].start - reader.tokens[first].start, len(source.text_of(into))
        text = (text[:at] + " " * length + text[at + length :]).rstrip()
    tokens = [at for at in range(first, reader.at) if at not in into]
    return nodes.Execute(source.sql(text, tokens), targets, is_strict)


def _into(source: Source) -> tuple[list[nodes.Reference], bool]:
    source.expect("into")
    is_strict = source.reader.accept("strict")
    return source.targets(), is_strict


def read_perform(source: Source) -> nodes.Statement:
    """Read what follows PERFORM."""
    tokens = source.skip_to([";"], "statement")
    return nodes.Perform(source.expression_of(tokens, f'SQL statement "SELECT {source.text_of(tokens)}"'))


def read_call(source: Source) -> nodes.Statement:
    """Read what follows CALL or DO."""
    reader = source.reader
    first = reader.at - 1
    reader.move_to(first)
    query, end = source.statement(";"), reader.at
    variables: dict[int | str, nodes.Variable] = {}
    if "(" in reader.keys[first:end]:
        reader.move_to(reader.keys.index("(", first))
        position = 0
        while reader.accept_one_of("(", ",") and reader.key != ")":
            key: int | str = position
            if reader.peek() in ("=>", ":="):
                key = reader.label()
                reader.take()
            start = reader.at
            parts = source.dotted_name() if source.is_name() else []
            found = source.scope.find(parts) if parts and reader.key in (",", ")") else None
            if found is not None and found[1] == len(parts):
                variables[key] = found[0]
            reader.move_to(start)
            source.skip_to([")", ","])
            position += 1
        reader.move_to(end)
    return nodes.Call(query, variables)


def read_query(source: Source, end: str) -> nodes.Query:
    """Read a statement or ``EXECUTE ... USING ...``, up to `end`."""
    if not source.reader.accept("execute"):
        return source.statement(end)
    command = source.expression(end, "using")
    return nodes.Dynamic(command, _using(source, end) if source.reader.key == "using" else ())


def _using(source: Source, *ends: str) -> list[nodes.Sql]:
    source.expect("using")
    values = source.reader.list_of(lambda _: source.expression(*ends, ","))
    return [replace(one, keeps_domain=True) for one in values]


def read_execute(source: Source) -> nodes.Statement:
    """Read what follows EXECUTE."""
    reader, command = source.reader, source.expression(";", "into", "using")
    targets: list[nodes.Reference] = []
    using: list[nodes.Sql] = []
    is_strict = False
    while reader.key != ";":
        if reader.key == "into" and not targets:
            targets, is_strict = _into(source)
        elif reader.key == "using" and not using:
            using = _using(source, ";", "into")
        else:
            raise source.error_near()
    return nodes.Execute(nodes.Dynamic(command, using), targets, is_strict)


def read_return(source: Source) -> nodes.Statement:
    """Read what follows RETURN."""
    reader, heading, mismatch = source.reader, source.heading, sqlstate.DATATYPE_MISMATCH
    start = reader.tokens[reader.at - 1].start
    is_variable = source.scope.find([reader.key]) is not None
    form = None if is_variable and not heading.returns_set else reader.accept_one_of("next", "query")
    if form and not heading.returns_set:
        raise source.error(f"cannot use RETURN {form.upper()} in a non-SETOF function", start, mismatch)
    if form == "query":
        return nodes.ReturnQuery(read_query(source, ";"))
    if form == "next":
        if heading.has_outputs and reader.key != ";":
            message = "RETURN NEXT cannot have a parameter in function with OUT parameters"
            raise source.error(message, None, mismatch)
        return nodes.ReturnNext(None if heading.has_outputs else source.expression(";"))
    if not (heading.returns_set or heading.returns_void or heading.has_outputs):
        return nodes.Return(source.expression(";"))
    if reader.key == ";":
        return nodes.Return(None)
    message = "RETURN cannot have a parameter in "
    if heading.returns_set:
        raise source.error(message + "function returning set", None, mismatch, "Use RETURN NEXT or RETURN QUERY.")
    if heading.is_procedure and not heading.has_outputs:
        raise source.error(message + "a procedure")
    what = "function with OUT parameters" if heading.has_outputs else "function returning void"
    raise source.error(message + what, None, mismatch)


def read_sqlstate(source: Source) -> str:
    """Read the string after SQLSTATE."""
    reader = source.reader
    if reader.key != STRING:
        raise source.error_near()
    if not is_sqlstate(reader.tokens[reader.at].value):
        raise source.error_near("invalid SQLSTATE code")
    return reader.take().value


def read_raise(source: Source) -> nodes.Statement:
    """Read what follows RAISE."""
    reader, condition, arguments = source.reader, None, []
    pieces: list[str] = []
    if reader.key == ";":
        return nodes.Raise("exception", None, (), (), ())
    level = reader.accept_one_of(*_LEVELS) or "exception"
    if reader.key == STRING:
        pieces = _format_pieces(reader.take().value)
        while reader.accept(","):
            arguments.append(source.expression(";", ",", "using"))
    elif reader.accept("sqlstate"):
        condition = read_sqlstate(source)
    elif reader.key != "using":
        states_of(condition := source.name())
    options = reader.list_of(lambda _: _option(source)) if reader.accept("using") else []
    if reader.key == ";" and pieces and len(arguments) != len(pieces) - 1:
        message = f"too {'many' if len(arguments) >= len(pieces) else 'few'} parameters specified for RAISE"
        raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
    return nodes.Raise(level, condition, pieces, arguments, options)


def _format_pieces(text: str) -> list[str]:
    pieces = [""]
    for part in re.split("(%%?)", text):
        if part == "%":
            pieces.append("")
        else:
            pieces[-1] += "%" if part == "%%" else part
    return pieces


def _option(source: Source) -> tuple[str, nodes.Sql]:
    option = source.reader.accept_one_of(*_OPTIONS)
    if option is None:
        raise source.error_near("unrecognized RAISE statement option")
    if not source.reader.accept_one_of("=", ":="):
        raise source.error_near('syntax error, expected "="')
    return option, source.expression(";", ",")


def read_assert(source: Source) -> nodes.Statement:
    """Read what follows ASSERT."""
    condition = source.expression(";", ",")
    return nodes.Assert(condition, source.expression(";") if source.reader.accept(",") else None)


def read_diagnostics(source: Source) -> nodes.Statement:
    """Read what follows GET."""
    reader, start = source.reader, source.reader.tokens[source.reader.at - 1].start
    area = reader.accept_one_of("current", "stacked") or "current"
    source.expect("diagnostics")
    items = reader.list_of(lambda _: _diagnostics_item(source))
    for _, item in items:
        if item != "pg_context" and (item in STACKED_ITEMS) != (area == "stacked"):
            message = f"diagnostics item {item.upper()} is not allowed in GET {area.upper()} DIAGNOSTICS"
            raise source.error(message, start)
    return nodes.Diagnostics(area == "stacked", items)


def _diagnostics_item(source: Source) -> tuple[nodes.Reference, str]:
    start, target = source.reader.start, source.target()
    if (target.variable.is_row and target.field is None) or source.reader.key == "[":
        raise source.error(f'"{target.variable.name}" is not a scalar variable', start)
    if not source.reader.accept_one_of("=", ":="):
        raise source.error_near()
    item = source.reader.accept_one_of("row_count", "pg_context", *STACKED_ITEMS)
    if item is None:
        raise source.error_near("unrecognized GET DIAGNOSTICS item")
    return target, item


def read_transaction_end(source: Source) -> nodes.Statement:
    """Read what follows COMMIT or ROLLBACK."""
    reader = source.reader
    commits = reader.keys[reader.at - 1] == "commit"
    return nodes.EndTransaction(commits, not reader.accept("and", "no", "chain") and reader.accept("and", "chain"))


def read_exit(source: Source) -> nodes.Statement:
    """Read what follows EXIT or CONTINUE."""
    reader = source.reader
    keyword, start = reader.tokens[reader.at - 1], reader.start
    continues, name = keyword.value == "continue", source.name() if source.is_name() else None
    scope: nodes.Scope | None = source.scope
    while scope is not None and not (scope.label.is_loop if name is None else scope.label.name == name):
        scope = scope.parent
    if scope is None and name is not None:
        raise source.error(f'there is no label "{name}" attached to any block or loop enclosing this statement', start)
    if scope is None:
        message = f"{keyword.value.upper()} cannot be used outside a loop"
        raise source.error(message if continues else f"{message}, unless it has a label", keyword.start)
    if continues and not scope.label.is_loop:
        raise source.error(f'block label "{name}" cannot be used in CONTINUE', start)
    scope.label.is_used = True
    return nodes.Exit(scope.label, continues, source.expression(";") if reader.accept("when") else None)
