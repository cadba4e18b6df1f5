"""Spells the names in a stored text so that they mean the same objects under a session's search path.

A stored name identifies a relation, a type or a user-defined operator. What a call or an operator's symbol means depends
on the types of its arguments, so the text is bound if a routine or an extension could compete for it.
"""

from collections.abc import Callable
from contextlib import suppress

from exdbsql.engine.query.binder.printing.call_names import CallNames
from exdbsql.engine.query.binder.printing.qualified_operators import with_qualified_operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.search_constants import search_constants
from exdbsql.schema.model.names.search_path import STORED_PATH, Names, shown_operator, with_shown_members
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS, from_folder
from exdbsql.schema.model.text.collate_clauses import collate_clauses
from exdbsql.schema.model.text.references import Reference, references_in, replaced
from exdbsql.schema.model.text.stored_calls import calls_in, trees
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.type_names import names_folder_type
from exdbsql.schema.values.session_zone import in_utc


def with_shown_calls(
    tree: syntax.Node, context: StatementContext, bind: Callable[[], object], names: Names, *, is_ddl: bool = False
) -> str:
    """The text of `context` with the schemas that its calls and operators need. `bind` fills its `node_types`.

    With `is_ddl`, a name changes only if `Names.shown_sql` would give it another meaning.
    """
    with suppress(DataError, NotSupportedError, ProgrammingError):  # An upgrade can leave a text that does not bind.
        in_utc(bind)
    return with_qualified_operators(context.text, tree, CallNames(context, names, is_ddl))


def has_rivals(text: str, names: Names) -> bool:
    """Whether `with_shown_calls` may change a text."""
    if names.extensions or names.has_operators:
        return True
    known = names.dictionary.routines
    calls = (one for _, tree in (trees(text) if known else ()) for one in find_all(tree, syntax.Call))
    return any(one.schema or one.name in known or names.routines((bare_name(one.name),)) for one in calls)


def with_shown_objects(text: str, names: Names, *, is_ddl: bool = False) -> str:
    """Like `with_shown_calls`, for all other names."""
    stored_names = Names(names.dictionary, STORED_PATH)
    ctes = {
        one.name
        for _, tree in (trees(text) if "with" in text.lower() else ())
        for one in find_all(tree, syntax.CommonTable)
    }

    def shown(one: Reference) -> str | None:
        is_type = one.kind == "type"
        if one.kind == "routine" or (is_type and one.parts[:-1] == ("pg_catalog",)):
            return None
        if is_type and one.suffix is None and names_folder_type(one.parts, stored_names.types):
            return None if is_ddl else f"pg_catalog.{quote_name(one.parts[-1])}"  # A schema file omits the schema.
        stored = stored_names.referenced(one)
        # A string can name a sequence that does not exist yet. `Names.shown_sql` removes its prefix from DDL.
        is_prefixed = one.kind == "string" and not is_ddl and one.parts[-1] != bare_name(one.parts[-1])
        if not (is_prefixed or (is_type and stored in names.dictionary.types) or names.is_relation(stored)):
            return None
        if one.kind == "relation" and bare_name(stored) in ctes:
            return names.qualified(stored)
        name = names.shown_type(stored) if is_type else names.shown(stored)
        return None if is_ddl and name == names.shown_sql(quote_name(stored)) else name

    edits = {(one.start, one.end): one.spelled(new) for one in references_in(text) if (new := shown(one))}
    if is_ddl:
        return replaced(text, edits)
    edits |= {(start, end): names.shown_collation(parts[-1]) for parts, start, end in collate_clauses(text)}
    for one in search_constants(text):
        stored, own = one.parts[-1], quote_name(bare_name(one.parts[-1]))
        is_visible = (
            from_folder("user_name")(one.kind, own)
            and names.entry(SEARCH_PARTS[one.kind], (bare_name(stored),)) == stored
        )
        edits[one.start, one.end] = one.spelled(own if is_visible else names.qualified(stored))
    operators = (one for one in (calls_in(text) if names.has_operators else ()) if one.is_operator)
    edits |= {(one.start, one.end): f"OPERATOR({shown_operator(one.parts[0])})" for one in operators}
    return with_shown_members(replaced(text, edits), names)
