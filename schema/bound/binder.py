"""Common requests to the binder of a dictionary."""

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.model.binder import Definition
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.refs import Changes
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.model.table import Table, View


def checked_definition(text: StoredText, dictionary: Dictionary) -> Definition:
    """Bind a text, and raise its error if it has one."""
    found = dictionary.binder.bind(text, dictionary)
    if found.error is not None:
        raise found.error
    return found


def explicit_query(view: View | Table, dictionary: Dictionary) -> str:
    """The query of a view with qualified columns, and without ``*`` and NATURAL."""
    bound = checked_definition(StoredText(view.query or "", "query", view), dictionary)
    return dictionary.binder.explicit(bound, Changes(), dictionary)


def call_name(stored: str, dictionary: Dictionary) -> str:
    """The name in a stored call that can only mean a routine. A qualifier keeps built-in functions out of the choice."""
    return f"{PUBLIC_SCHEMA}." * dictionary.binder.is_built_in_function(bare_name(stored)) + quote_name(stored)
