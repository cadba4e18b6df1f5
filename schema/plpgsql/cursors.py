"""Reads the statements that use cursors."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.commands import read_query
from exdbsql.schema.plpgsql.declarations import read_scroll
from exdbsql.schema.plpgsql.source import Source

_SINGLE_STEPS: Final[dict[str, tuple[nodes.Direction, int]]] = {
    "next": ("forward", 1),
    "prior": ("backward", 1),
    "first": ("absolute", 1),
    "last": ("absolute", -1),
}
_DIRECTIONS: Final[tuple[nodes.Direction, ...]] = ("forward", "backward", "absolute", "relative")


def read_cursor(source: Source) -> nodes.Variable:
    """Read the name of a cursor variable."""
    start = source.reader.start
    variable, fields = source.variable()
    if fields or variable.is_row or source.reader.key == "[":
        raise source.error("cursor variable must be a simple variable", start, sqlstate.DATATYPE_MISMATCH)
    if variable.type.name != "refcursor":
        message = f'variable "{variable.name}" must be of type cursor or refcursor'
        raise source.error(message, start, sqlstate.DATATYPE_MISMATCH)
    return variable


def next_cursor(source: Source) -> nodes.Variable | None:
    """The cursor variable that the next tokens name, if any. They are not consumed."""
    first = source.reader.at
    found = source.scope.find(source.dotted_name()) if source.is_name() else None
    source.reader.move_to(first)
    return found[0] if found is not None and found[0].type.name == "refcursor" else None


def read_arguments(source: Source, cursor: nodes.Variable) -> list[nodes.Sql]:
    """Read the arguments of a bound cursor, and return them in the order of their declaration."""
    reader, names, shown = source.reader, [argument.name for argument in cursor.arguments], f'cursor "{cursor.name}"'
    if bool(names) != (reader.key == "("):
        raise source.error(f"{shown} has {'' if names else 'no '}arguments")
    given: dict[str, nodes.Sql] = {}
    for name in names:
        if reader.key == ")":
            raise source.error(f"not enough arguments for {shown}")
        reader.take()
        start, chosen = reader.start, name
        if source.is_name() and reader.peek() == ":=":
            chosen = source.name()
            reader.take()
            if chosen not in names:
                raise source.error(f'{shown} has no argument named "{chosen}"', start)
        if chosen in given:
            raise source.error(f'value for parameter "{chosen}" of {shown} specified more than once', start)
        given[chosen] = source.expression(")", ",")
    if names and not reader.accept(")"):
        raise source.error(f"too many arguments for {shown}")
    return [given[name] for name in names]


def read_open(source: Source) -> nodes.Statement:
    """Read what follows OPEN."""
    cursor = read_cursor(source)
    if cursor.query is not None:
        return nodes.Open(cursor, cursor.query, cursor.scroll, read_arguments(source, cursor))
    scroll = read_scroll(source)
    if not source.reader.accept("for"):
        raise source.error_near('syntax error, expected "FOR"')
    return nodes.Open(cursor, read_query(source, ";"), scroll)


def read_fetch(source: Source) -> nodes.Statement:
    """Read what follows FETCH."""
    start = source.reader.tokens[source.reader.at - 1].start
    direction, count = _direction(source)
    cursor = read_cursor(source)
    source.expect("into")
    targets = source.targets()
    if direction in ("forward", "backward") and not isinstance(count, int):
        raise source.error("FETCH statement cannot return multiple rows", start, sqlstate.FEATURE_NOT_SUPPORTED)
    return nodes.Fetch(cursor, direction, count, targets)


def read_move(source: Source) -> nodes.Statement:
    """Read what follows MOVE."""
    direction, count = _direction(source)
    return nodes.Fetch(read_cursor(source), direction, count, ())


def read_close(source: Source) -> nodes.Statement:
    """Read what follows CLOSE."""
    return nodes.Close(read_cursor(source))


def _direction(source: Source) -> tuple[nodes.Direction, nodes.Sql | int | None]:
    reader = source.reader
    count: nodes.Sql | int | None
    if next_cursor(source) is not None or (source.is_name() and reader.peek() in ("into", ";")):
        return "forward", 1
    if reader.key in _SINGLE_STEPS:
        direction, count = _SINGLE_STEPS[reader.take().value]
    else:
        direction = next((word for word in _DIRECTIONS if reader.accept(word)), "forward")
        if direction in ("absolute", "relative") or reader.key not in ("all", "from", "in"):
            count = source.expression("from", "in")
        else:
            count = None if reader.accept("all") else 1
    if not reader.accept_one_of("from", "in"):
        raise source.error_near("expected FROM or IN")
    return direction, count
