"""Spells the names in a stored text as a session would write them."""

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.collate_clauses import collate_clauses
from exdbsql.schema.model.extensions import providers
from exdbsql.schema.model.references import Reference, references_in, replaced
from exdbsql.schema.model.search_path import STORED_PATH, Names, shown_operator, with_shown_members
from exdbsql.schema.model.stored_calls import Call, calls_in
from exdbsql.schema.types.type_names import names_folder_type


def shown_text(text: str, names: Names) -> str:
    """A stored expression or query as the session would write it."""
    known = names.dictionary
    stored_names = Names(known, STORED_PATH)

    def shown(reference: Reference) -> str | None:
        if reference.kind == "routine" or (reference.kind == "type" and reference.parts[:-1] == ("pg_catalog",)):
            return None
        stored = stored_names.referenced(reference)
        exists = (reference.kind == "type" and stored in known.types) or names.is_relation(stored)
        return names.shown(stored) if exists else None

    collations = {(start, end): names.shown_collation(parts[-1]) for parts, start, end in collate_clauses(text)}
    text = _with_qualified_members(replaced(text, collations), stored_names, names.path.database)
    text = replaced(
        text, {(one.start, one.end): one.spelled(new) for one in references_in(text) if (new := shown(one))}
    )
    calls = ((call, call.stored(names.path.database)) for call in (calls_in(text) if known.routines else ()))
    routines = {
        (call.start, call.end): f"OPERATOR({shown_operator(stored)})"
        if call.is_operator
        else names.shown_routine(stored, qualified=len(call.parts) > 1)
        for call, stored in calls
        if stored in known.routines
    }
    return with_shown_members(replaced(text, routines), names)


def _with_qualified_members(text: str, names: Names, database: str) -> str:
    """A schema file names the members of folders as its author wrote them. This gives them their stored spelling."""
    types = (one for one in references_in(text) if one.kind == "type" and one.suffix is None)
    found: list[Reference | Call] = [one for one in types if names_folder_type(one.parts, names.types)]
    for call in calls_in(text) if names.extensions else ():
        if providers(call.parts[-1]) and call.stored(database) not in names.dictionary.routines:
            found.append(call)
    return replaced(text, {(one.start, one.end): f"pg_catalog.{quote_name(one.parts[-1])}" for one in found})
