"""Combines a session's temporary definitions with the permanent ones, at the cost of the temporary ones."""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.schema.changes.role_changes import with_roles_renamed
from exdbsql.schema.lexer.stored_names import stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import expression_terms
from exdbsql.schema.model.entries.optional_parts import BORROWED_PARTS, SESSION_PARTS
from exdbsql.schema.model.names.named_routines import named_objects
from exdbsql.schema.model.objects.access import Access
from exdbsql.schema.model.statements.ddl_actions import SetType
from exdbsql.schema.model.statements.ddl_statements import AlterTable, DdlStatement
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import EMPTY_MAP

_DROPPED_ROLE: Final = "pg_dropped_role"
"""Replaces a dropped role in the lists of temporary objects. No role can have this name."""


def merged_dictionary(below: Dictionary, temporary: Dictionary) -> Dictionary:
    """The permanent and the temporary definitions of a session."""
    access, own = below.access, with_current_roles(temporary.access, below.access)
    if own.objects or own.view_options:
        objects = access.objects.updated(own.objects.items())
        access = replace(access, objects=objects, view_options=access.view_options | own.view_options)
    parts = ("tables", "indexes", "sequences", "views", "comments", "routines", "triggers", *SESSION_PARTS)
    merged = {part: getattr(below, part).updated(getattr(temporary, part).items()) for part in parts}
    return replace(below, access=access, **merged)


def with_current_roles(own: Access, permanent: Access) -> Access:
    """The privileges of temporary objects after the renames and drops of roles, which do not visit the sessions."""
    if own.roles is permanent.roles:
        return own
    changed = list(own.roles.changed_keys(permanent.roles)) if own.objects else []
    by_id = {permanent.roles[name].id: name for name in changed if name in permanent.roles}
    new = {name: by_id.get(own.roles[name].id, _DROPPED_ROLE) for name in changed if name in own.roles}
    lists = [(key, with_roles_renamed(acl, new)) for key, acl in own.objects.items()]
    return replace(own, roles=permanent.roles, objects=own.objects.updated(lists))


def with_defaults_of(below: Dictionary, database: str) -> Dictionary:
    """The dictionary in which the default privileges of a session's database apply to pg_temp."""
    access = below.access
    if not (database and access.defaults):
        return below
    scope = stored_schema(database, "")
    own = [(key._replace(schema=""), grants) for key, grants in access.defaults.items() if key.schema == scope]
    return replace(below, access=replace(access, defaults=EMPTY_MAP.updated(own)))


def with_borrowed(temporary: Dictionary, below: Dictionary, statement: DdlStatement | None = None) -> Dictionary:
    """The dictionary on which a statement about temporary objects runs.

    It borrows the permanent types, schemas, extensions and default privileges, and the routines and sequences in use.
    """
    access = replace(temporary.access, defaults=below.access.defaults)
    borrowed = {part: getattr(below, part) for part in ("types", "schemas", "extensions", *BORROWED_PARTS)}
    made = replace(temporary, access=access, **borrowed)
    made = _with_routines(made, below, temporary)
    after = made if statement is None else made.with_ddl(statement)
    made = _with_routines(made, below, after, *_using_expressions(statement))
    used = filter(below.sequences.__contains__, _names_in_use(after, statement))
    sequences = {name: replace(below.sequences[name], owned_by=None) for name in used}
    return replace(made, sequences=made.sequences.updated(sequences))


def _with_routines(made: Dictionary, below: Dictionary, users: Dictionary, *texts: str) -> Dictionary:
    """`made` with the permanent routines that the definitions of `users` or the texts need, directly or not."""
    if not below.routines:
        return made
    terms = [*users.references.entries, *users.structure.entries]
    terms += [("routine", call.stored("")) for text in texts for call in calls_in(text)]
    found = {}
    for word, *names in terms:
        if word == "routine" and names[0] in below.routines and names[0] not in found:
            found[names[0]] = below.routines[names[0]]
            terms += below.terms_of("routines", names[0])
    callers = [one for overloads in (*found.values(), *users.routines.values()) for one in overloads]
    found.update(named_objects(below, callers)[0])  # A body in a string has no terms.
    return replace(made, routines=made.routines.updated(found))


def _using_expressions(statement: DdlStatement | None) -> list[str]:
    actions = statement.actions if isinstance(statement, AlterTable) else ()
    return [action.using for action in actions if isinstance(action, SetType) and action.using is not None]


def _names_in_use(dictionary: Dictionary, statement: DdlStatement | None) -> Iterator[str]:
    terms = [*dictionary.references.entries]
    terms += [term for text in _using_expressions(statement) for term in expression_terms(text, "")]
    yield from (term[1] for term in terms if term[0] == "name")


def without_borrowed(made: Dictionary) -> Dictionary:
    """The temporary objects of a dictionary that derives from the result of `with_borrowed`."""
    emptied: dict[str, Any] = dict.fromkeys(("types", "extensions", *BORROWED_PARTS), EMPTY_MAP)
    return replace(
        made,
        **emptied,
        routines=made.routines.without(name for name, group in made.routines.items() if not group[0].is_temporary),
        sequences=made.sequences.without(name for name, one in made.sequences.items() if one.id > 0),
    )
