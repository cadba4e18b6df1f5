"""The interface through which DDL reaches the binder. :mod:`exdbsql.engine.query.bound` implements it.

`Dictionary.with_ddl` is public and takes only a statement, so the engine registers its binder for the process.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Protocol

from exdbsql.schema.bound.changes import Changes
from exdbsql.schema.bound.refs import Ref
from exdbsql.schema.errors import Error
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.model.table import Table, View
from exdbsql.schema.types.sql_types import SqlType


class Definition(Protocol):
    """A stored text with the meaning of each name in it.

    Attributes:
        error: why it does not bind. It then knows only the objects that it has by their stored names.
    """

    error: Error | None

    @property
    def references(self) -> set[Ref]:
        """The objects that it uses."""

    @property
    def routines(self) -> dict[int, Routine]:
        """The routine of each call, by the offset of the call."""

    def is_equivalent(self, other: Any, changes: Changes) -> bool:
        """Whether the names in another spelling of its tree mean the same after the changes."""


class Binder(NamedTuple):
    """The functions of the binder, which document them."""

    bind: Callable[[StoredText, Dictionary], Definition]
    printed: Callable[[Any, Changes, Dictionary, bool], str]
    explicit: Callable[[Any, Changes, Dictionary], str]
    retyped: Callable[[StoredText, str, Dictionary, Dictionary], str]
    row_type: Callable[[str, Dictionary], SqlType]
    column_names: Callable[[str, Dictionary], Sequence[str]]
    qualified_statement: Callable[[str, Routine | None, Names], str]
    same_expression: Callable[[str, str, Table, Dictionary], bool]
    result_type: Callable[[str, Dictionary], str]
    is_built_in_function: Callable[[str], bool]
    is_member: Callable[[Manifest, str, Sequence[str] | None], bool]
    partition_key_types: Callable[[Dictionary, Table], list[SqlType]]
    check_partition_key: Callable[[Dictionary, Table], None]
    check_row_filter: Callable[[Dictionary, Table, str], None]


_binder: Binder | None = None


def register_binder(implementation: Binder) -> None:
    """Set the binder for all dictionaries of this process."""
    global _binder
    _binder = implementation


def definition_binder() -> Binder:
    """The registered binder."""
    assert _binder is not None, "no binder is registered"
    return _binder


def checked_definition(text: StoredText, dictionary: Dictionary) -> Definition:
    """Bind a text, and raise its error if it has one."""
    found = definition_binder().bind(text, dictionary)
    if found.error is not None:
        raise found.error
    return found


def explicit_query(view: View | Table, dictionary: Dictionary) -> str:
    """The query of a view with qualified columns, and without ``*`` and NATURAL."""
    bound = checked_definition(StoredText(view.query or "", "query", view), dictionary)
    return definition_binder().explicit(bound, Changes(), dictionary)


def call_name(stored: str) -> str:
    """The name in a stored call that can only mean a routine. A qualifier keeps built-in functions out of the choice."""
    return f"{PUBLIC_SCHEMA}." * definition_binder().is_built_in_function(bare_name(stored)) + quote_name(stored)
