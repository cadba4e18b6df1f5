"""The built-in functions and those of extensions, as objects with privileges.

The superuser owns them, and every role may execute them unless `Access.objects` has a list for one. Few databases have
such lists, so the binder records a requirement only for the names that have one.
"""

from typing import NamedTuple

from exdbsql.schema.lexer.stored_names import split_name, stored_name
from exdbsql.schema.model.objects.access import BUILT_IN, SIGNATURE_SEPARATOR, ObjectKey


class BuiltIn(NamedTuple):
    """One overload. `extension` is empty for a function that every database has."""

    extension: str
    name: str
    arguments: tuple[str, ...]

    def key(self, database: str) -> ObjectKey:
        """The key has the extension in the place of a schema, so it stays the same if the extension moves."""
        name = stored_name(database, self.extension or "pg_catalog", self.name)
        return ObjectKey(BUILT_IN, name + SIGNATURE_SEPARATOR + ", ".join(self.arguments))

    @classmethod
    def of(cls, key: ObjectKey) -> BuiltIn:
        """The inverse of `key`."""
        (_, place, name), signature = split_name(key.stored_name), key.name.partition(SIGNATURE_SEPARATOR)[2]
        return cls("" if place == "pg_catalog" else place, name, tuple(filter(None, signature.split(", "))))
