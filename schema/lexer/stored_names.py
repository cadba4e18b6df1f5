"""Stored names, which identify the objects of all schemas and databases in one dictionary.

The stored name of an object in the schema public of the default database is its own name. Every other stored name has
a prefix with the database and the schema. The default database is "" here, whatever clients call it. Logged DDL and
stored expressions contain stored names as quoted identifiers, so they do not depend on a search path.
Temporary objects are in the schema pg_temp of the default database, whatever the database of their session.
"""

import re
from typing import Final
from zlib import crc32

from exdbsql.schema.errors import STORED_PREFIX

SEPARATOR: Final = "\x01"
PUBLIC_SCHEMA: Final = "public"
TEMPORARY_SCHEMA: Final = "pg_temp"
SYSTEM_SCHEMAS: Final = ("pg_catalog", "information_schema")
_TEMPORARY_PREFIX: Final = SEPARATOR.join(("", "", TEMPORARY_SCHEMA, ""))
QUERY_OF: Final = "pg_query_of"
"""The qualifier by which REFRESH reads the query of a materialized view, and not its rows."""
OVERLOAD_ID: Final = re.compile(r"pg_overload_\d+")


def stored_name(database: str, schema: str, name: str) -> str:
    """The stored name of a relation, constraint or type."""
    return SEPARATOR.join(("", database, schema, name)) if database or schema != PUBLIC_SCHEMA else name


def split_name(stored: str) -> tuple[str, str, str]:
    """The database, schema and own name."""
    prefix = STORED_PREFIX.match(stored) if SEPARATOR in stored else None
    return ("", PUBLIC_SCHEMA, stored) if prefix is None else (prefix[1], prefix[2], stored[prefix.end() :])


def bare_name(stored: str) -> str:
    """An object's own name."""
    return split_name(stored)[2] if SEPARATOR in stored else stored


def temporary_name(name: str) -> str:
    """The stored name of the temporary object that has the same own name."""
    return _TEMPORARY_PREFIX + bare_name(name)


def is_temporary_name(stored: str) -> bool:
    """Whether a stored name is in the schema pg_temp."""
    return stored.startswith(_TEMPORARY_PREFIX)


def sibling_name(stored: str, name: str) -> str:
    """The stored name for `name` in the schema of another object. An empty name stays empty."""
    return name and stored_name(*split_name(stored)[:2], bare_name(name))


def stored_schema(database: str, schema: str) -> str:
    """The stored name of a schema. `split_name` gives its database first and its own name last."""
    return stored_name(database, PUBLIC_SCHEMA, schema)


def schema_of(stored: str) -> str:
    """The stored name of the schema that contains an object."""
    return stored_schema(*split_name(stored)[:2])


def without_prefixes(message: str) -> str:
    """A message in which objects have their own names."""
    return STORED_PREFIX.sub("", message) if SEPARATOR in message else message


def in_schema(schema: str, name: str) -> str:
    """The stored name that an object has after a move to a schema."""
    return stored_name(split_name(schema)[0], bare_name(schema), bare_name(name))


def overload_id(signature: str) -> str:
    """The qualifier that selects one routine of a stored name where no casts can. Stored texts contain it."""
    return f"pg_overload_{crc32(signature.encode())}"
