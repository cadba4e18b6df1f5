"""Reads and prints the regproc and regprocedure constants of definitions."""

from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.ddl.routine_names import read_routine_name
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.names.routine_lookup import find_routine
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine, user_type_name
from exdbsql.schema.model.text.references import Reference


def named_routine(constant: Reference, names: Names) -> Routine | None:
    """The user-defined routine that a reference names, if any."""
    if constant.kind != "routine":
        return None
    text = ".".join(map(quote_name, constant.parts)) + (constant.suffix or "")
    try:
        return find_routine(
            names.dictionary, read_routine_name(ResolvingReader(text, tokenize(text), names), "routine")
        )
    except DataError, NotSupportedError, ProgrammingError:
        return None


def signature_constant(routine: Routine, names: Names) -> str:
    """The string that means a routine as a regprocedure under any search path."""
    types = (
        names.qualified(name) + "[]" * one.type.endswith("[]") if (name := user_type_name(one.type)) else one.type
        for one in routine.inputs
    )
    return quote_text(f"{names.qualified(routine.name)}({','.join(types)})")
