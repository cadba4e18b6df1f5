"""Finds and drops tables, views, sequences and indexes, which share one namespace."""

from functools import partial
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes.drops import without_objects
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.statements import ddl_statements as ddl

_PARTS: Final = {"table": "tables", "view": "views", "sequence": "sequences", "index": "indexes"}


def has_relation(
    dictionary: Dictionary, name: str, kind: str, *, if_exists: bool, noun: str = "relation", hint: str | None = None
) -> bool:
    """Whether a relation of a kind exists.

    Raises 42809 with `hint` for one of another kind. Without `if_exists`, raises that the `noun` does not exist.
    """
    known = getattr(dictionary, _PARTS[kind])
    if name in known:
        return True
    if name in dictionary.relation_names():
        raise wrong_kind(name, "an index" if kind == "index" else f"a {kind}", hint)
    if if_exists:
        return False
    code = sqlstate.UNDEFINED_OBJECT if noun == "index" else sqlstate.UNDEFINED_TABLE
    raise ProgrammingError(f'{noun} "{name}" does not exist', sqlstate=code, hint=partial(did_you_mean, name, known))


def drop_relations(kind: str, dictionary: Dictionary, statement: ddl.Drop) -> Dictionary:
    """The dictionary without some relations of one kind."""
    gone, noun = [], "relation" if kind == "table" else kind
    for name in statement.names:
        actual = dictionary.kind_of_relation(name)
        hint = f"Use DROP {actual} to remove it." if kind in ("table", "index") and actual != "CONSTRAINT" else None
        if kind == "table" and not (statement.if_exists or name in dictionary.relation_names()):
            refuse_system_relation(name, "dropping")
        is_key = kind == "index" and dictionary.table_of_key(name)  # Its constraint prevents the drop.
        if is_key or has_relation(dictionary, name, kind, if_exists=statement.if_exists, noun=noun, hint=hint):
            gone.append(Ref("relation", name))
    return without_objects(dictionary, gone, cascade=statement.cascade)
