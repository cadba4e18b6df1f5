"""Combines a session's temporary definitions with the permanent ones, at the cost of the temporary ones."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from exdbsql.schema.base.copies import replace
from exdbsql.schema.base.persistent_map import EMPTY_MAP
from exdbsql.schema.model.ddl_actions import SetType
from exdbsql.schema.model.ddl_statements import AlterTable, CreateTable, DdlStatement
from exdbsql.schema.model.dependencies import expression_terms
from exdbsql.schema.model.stored_calls import calls_in

if TYPE_CHECKING:
    from exdbsql.schema.model.dictionary import Dictionary


def merged_dictionary(below: "Dictionary", temporary: "Dictionary") -> "Dictionary":
    """What a session sees. A temporary table or view hides the permanent one of its name, and its indexes and comments."""
    names = [*temporary.tables, *temporary.views]
    hidden = [name for name in names if name in below.tables or name in below.views]
    disowned = [(one.name, replace(one, owned_by=None)) for name in hidden for one in below.sequences_of(name)]
    indexes = [index.name for name in hidden for index in below.indexes_of(name)]
    comments = [key for name in names for key in below.comments_on(name)]
    access, lists = below.access, temporary.access.objects
    return replace(
        below,
        tables=below.tables.edited(temporary.tables.items(), hidden),
        indexes=below.indexes.edited(temporary.indexes.items(), indexes),
        sequences=below.sequences.updated([*disowned, *temporary.sequences.items()]),
        views=below.views.edited(temporary.views.items(), hidden),
        comments=below.comments.edited(temporary.comments.items(), comments),
        hidden=frozenset(hidden),
        routines=below.routines.updated(temporary.routines.items()),
        triggers=below.triggers.edited(temporary.triggers.items(), hidden),
        access=replace(access, objects=access.objects.updated(lists.items())) if lists else access,
    )


def with_borrowed(temporary: "Dictionary", below: "Dictionary", statement: DdlStatement) -> "Dictionary":
    """The dictionary on which a statement about temporary objects runs.

    It borrows the permanent types, schemas and extensions, and the permanent routines, sequences and indexes whose names the statement would use or take.
    Some of these are found by name alone, so temporary ones must get other names.
    """
    tables = {*temporary.tables, *([statement.table.name] if isinstance(statement, CreateTable) else ())}
    made = replace(temporary, types=below.types, schemas=below.schemas, extensions=below.extensions)
    made = _with_routines(made, below, temporary)
    while True:
        after = made.with_ddl(statement)
        made = _with_routines(made, below, after, *_using_expressions(statement))
        names = [name for name in _names_in_use(after, statement) if name not in tables]
        sequences = {
            name: replace(below.sequences[name], owned_by=None)
            for name in names
            if name in below.sequences and name not in made.sequences
        }
        indexes = {
            name: below.indexes[name]
            for name in names
            if name in below.indexes and name not in made.indexes and below.indexes[name].table not in tables
        }
        if not (sequences or indexes):
            return made
        made = replace(made, sequences=made.sequences.updated(sequences), indexes=made.indexes.updated(indexes))


def _with_routines(made: "Dictionary", below: "Dictionary", users: "Dictionary", *texts: str) -> "Dictionary":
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
    return replace(made, routines=made.routines.updated(found))


def _using_expressions(statement: DdlStatement) -> list[str]:
    actions = statement.actions if isinstance(statement, AlterTable) else ()
    return [action.using for action in actions if isinstance(action, SetType) and action.using is not None]


def _names_in_use(dictionary: "Dictionary", statement: DdlStatement) -> Iterator[str]:
    yield from dictionary.relation_names()
    terms = [*dictionary.references.entries]
    terms += [term for text in _using_expressions(statement) for term in expression_terms(text, "")]
    yield from (term[1] for term in terms if term[0] == "name")


def without_borrowed(made: "Dictionary") -> "Dictionary":
    """The temporary objects of a dictionary that derives from the result of `with_borrowed`."""
    return replace(
        made,
        types=EMPTY_MAP,
        extensions=EMPTY_MAP,
        routines=made.routines.without(name for name, group in made.routines.items() if not group[0].is_temporary),
        sequences=made.sequences.without(name for name, one in made.sequences.items() if one.id > 0),
        indexes=made.indexes.without(name for name, one in made.indexes.items() if one.table not in made.tables),
    )
