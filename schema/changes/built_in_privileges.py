"""Finds the built-in functions, and those of extensions, that GRANT, REVOKE and default privileges concern."""

from collections.abc import Collection, Iterator

from exdbsql.schema.changes.ownership import new_acl
from exdbsql.schema.changes.role_changes import with_roles_renamed
from exdbsql.schema.lexer.stored_names import bare_name, in_schema, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import BUILT_IN, SUPERUSER, Access, Acl, ObjectKey, initial_acl
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.model.objects.extensions import Extension
from exdbsql.schema.model.objects.routines import POLYMORPHIC, RoutineName, user_type_name


def _available(dictionary: Dictionary, database: str, name: str | None) -> Iterator[tuple[str, BuiltIn]]:
    """The functions of a database, each with its stored schema."""
    for one in dictionary.binder.built_ins(name):
        if not one.extension:
            yield stored_schema(database, "pg_catalog"), one
        elif (extension := dictionary.extensions.get(stored_schema(database, one.extension))) is not None:
            yield extension.schema, one


def in_schemas(dictionary: Dictionary, database: str, schemas: Collection[str]) -> list[ObjectKey]:
    """The keys for ALL FUNCTIONS IN SCHEMA."""
    holders = {"pg_catalog", *(bare_name(one.schema) for one in dictionary.extensions.values())}
    if holders.isdisjoint(map(bare_name, schemas)):  # The list of all functions loads all their modules.
        return []
    return [one.key(database) for schema, one in _available(dictionary, database, None) if schema in schemas]


def overloads(dictionary: Dictionary, database: str, name: str) -> list[BuiltIn]:
    """The functions of a name."""
    return [one for _, one in _available(dictionary, database, bare_name(name))]


def meant_by(dictionary: Dictionary, database: str, wanted: RoutineName) -> list[BuiltIn]:
    """The `overloads` that fit a list of arguments.

    Where PostgreSQL declares an object identifier or a polymorphic type, the function may have another type here.
    """
    candidates = overloads(dictionary, database, wanted.name)
    if wanted.arguments is None:
        return candidates
    written = [one.type.removeprefix("pg_catalog.") for one in wanted.arguments if one.mode != "out"]
    written = ["character" if text == "bpchar" else text for text in written]
    types = tuple(bare_name(user_type_name(text) or "") + "[]" * text.endswith("[]") for text in written)
    fitting = [one for one in candidates if len(one.arguments) == len(written)]

    def fits(one: BuiltIn, *, is_exact: bool) -> bool:
        return all(
            own.strip('"') in (text.strip('"'), named) or (not is_exact and _may_differ(text))
            for own, text, named in zip(one.arguments, written, types, strict=True)
        )

    return [one for one in fitting if fits(one, is_exact=True)] or [one for one in fitting if fits(one, is_exact=False)]


def _may_differ(text: str) -> bool:
    return text in ("oid", "name", *POLYMORPHIC) or text.startswith("reg")


def with_default_privileges(dictionary: Dictionary, extension: Extension, role: str) -> Access:
    """The privileges after CREATE EXTENSION. Those that a superuser has set for new functions apply to its functions."""
    access, (database, _, name) = dictionary.access, split_name(extension.name)
    sample = ObjectKey("function", in_schema(extension.schema, name))
    acl = new_acl(access, sample, role if access.is_superuser(role) else SUPERUSER)
    grants = with_roles_renamed(acl, {acl.owner: SUPERUSER}).grants
    if grants != initial_acl(BUILT_IN, SUPERUSER).grants:
        for one in (one for one in dictionary.binder.built_ins(None) if one.extension == name):
            access = access.with_acl(one.key(database), Acl(SUPERUSER, grants))
    return access
