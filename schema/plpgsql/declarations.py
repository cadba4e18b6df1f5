"""Reads the DECLARE section of a block."""

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.plpgsql.nodes import Label, Scope, Variable
from exdbsql.schema.plpgsql.source import Source
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.composite_types import Attribute
from exdbsql.schema.types.domain_types import variable_collation


def read_declarations(source: Source) -> list[Variable]:
    """Read up to BEGIN, and add the names to the scope. Return the variables, without aliases."""
    reader, variables = source.reader, []
    while reader.key != "begin":
        if reader.accept("declare"):
            continue
        if reader.key == "<<":
            raise source.error("block label must be placed before DECLARE, not after")
        line, name = source.line, _new_name(source)
        if reader.accept("alias", "for"):
            variable = _aliased(source)
        else:
            is_cursor = reader.key in ("cursor", "scroll") or (reader.key, reader.peek()) == ("no", "scroll")
            variable = _cursor(source, name) if is_cursor else _variable(source, name)
            variable.line = line
            variables.append(variable)
        source.expect(";")
        source.scope = source.scope.with_variable(name, variable)
    return variables


def read_scroll(source: Source) -> bool | None:
    """Read ``[NO] SCROLL`` if it comes next."""
    return False if source.reader.accept("no", "scroll") else source.reader.accept("scroll") or None


def _new_name(source: Source) -> str:
    reader = source.reader
    if source.is_name() and reader.tokens[reader.at].value in source.scope.variables:
        raise source.error_near("duplicate declaration")
    return source.name()


def _aliased(source: Source) -> Variable:
    start, parts = source.reader.start, source.dotted_name()
    found = source.scope.find(parts)
    if found is None or found[1] < len(parts):
        raise source.error(f'variable "{".".join(parts)}" does not exist', start, sqlstate.UNDEFINED_OBJECT)
    return found[0]


def _variable(source: Source, name: str) -> Variable:
    reader = source.reader
    is_constant = reader.accept("constant")
    variable = _typed(source, name)
    variable.is_constant, start = is_constant, reader.start
    if reader.accept("collate"):
        parts = source.dotted_name()
        if not (variable.type.element or variable.type).is_text:
            message = f"collations are not supported by type {variable.type.name}"
            raise source.error(message, start, sqlstate.DATATYPE_MISMATCH)
        try:
            variable.collation = source.types.collation(parts)
        except Error:  # A stored routine may name a collation that was never checked.
            if source.check_syntax is not None:
                raise
    start = reader.start
    variable.not_null = reader.accept("not", "null")
    if reader.accept_one_of("default", ":=", "="):
        variable.default = source.expression(";")
    elif variable.not_null:
        message = f'variable "{name}" must have a default value, since it\'s declared NOT NULL'
        raise source.error(message, start, sqlstate.NULL_VALUE_NOT_ALLOWED)
    return variable


def _cursor(source: Source, name: str) -> Variable:
    reader, outer = source.reader, source.scope
    cursor = Variable(name, source.types.named("refcursor"), scroll=read_scroll(source))
    source.expect("cursor")
    source.scope = Scope(outer, Label(name))
    if reader.accept("("):
        while not source.scope.variables or reader.accept(","):
            argument = _new_name(source)
            source.scope = source.scope.with_variable(argument, _typed(source, argument))
        source.expect(")")
    if not reader.accept_one_of("for", "is"):
        raise source.error_near()
    cursor.arguments, cursor.query = list(source.scope.variables.values()), source.statement(";")
    source.scope = outer
    return cursor


def _typed(source: Source, name: str) -> Variable:
    reader, depth = source.reader, 0
    first, start = reader.at, reader.start
    if source.is_name():
        parts = source.dotted_name()
        if reader.accept("%", "rowtype"):
            return Variable(name, source.types.of_row(parts))
        if reader.accept("%", "type"):
            model = _model(source, parts)
            return Variable(name, model.declared, collation=model.collation)
        reader.move_to(first)
    while reader.key not in (";", "collate", "not", "=", ":=", "default") and (depth or reader.key not in (",", ")")):
        if reader.key == END:
            raise source.error_near("mismatched parentheses" if depth else "incomplete data type declaration")
        depth += (reader.key == "(") - (reader.key == ")")
        reader.take()
    if reader.at == first:
        raise source.error_near("missing data type declaration")
    try:
        declared = source.types.named(source.text_of(range(first, reader.at)))
    except Error as error:
        error.position, error.statement = start, reader.text
        raise
    if source.types.is_pseudo(declared):
        raise NotSupportedError(f'variable "{name}" has pseudo-type {declared}')
    return Variable(name, declared, collation=variable_collation(declared, source.heading.collation))


def _model(source: Source, parts: list[str]) -> Variable | Attribute:
    """What the name before %TYPE means."""
    if (found := source.scope.find(parts)) is not None:
        variable, count = found
        if count == len(parts):
            return variable
        for at, (name, kind) in enumerate(variable.type.attributes or ()):
            if name == parts[-1]:
                return Attribute(name, kind, variable.field_domain(at), variable.field_collation(at))
    return source.types.of_column(parts)
