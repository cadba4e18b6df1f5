"""The object identifiers (OIDs) of user-defined objects. Callers ask `Dictionary.oid_of`.

An OID is a hash of the object's kind and seed, so it is the same on all nodes. The seed is the stored name that the
object had at its creation. The OIDs of members, such as constraints, also depend on the seed of their owner.
`Dictionary.oids` has the seeds that differ from the current names, and the renames of labels
(:mod:`exdbsql.schema.changes.oid_seeds`).

Collisions are resolved only among relations.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple
from zlib import crc32

from exdbsql.schema.catalogs.declarations import (
    stored_system_relation,
)
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import STANDARD_DOMAIN_OIDS

FIRST_USER_OID: Final = 16384
NAMESPACES: Final = {"pg_catalog": 11, "public": 2200, "information_schema": 13000, "pg_temp": 13001}
DEFAULT_DATABASE: Final = FIRST_USER_OID
"""Tools such as pgAdmin hide a database with a lower OID."""
_DEFAULT_DATABASE_KEY: Final = 5
RESERVED_DATABASES: Final = {"template1": 1, "template0": 4, "postgres": 6}
"""The OIDs of the databases that every PostgreSQL server has (:mod:`exdbsql.schema.model.system_databases`)."""
LABEL_RENAMES: Final = "label renames"
"""The kind of the entry that lists the new and the old label of each RENAME VALUE of a type, the latest first."""
TO_PRIMARY_KEY: Final = "\0primary"
"""Marks the seed of a foreign key that uses a primary key although an older key matches."""


class SeedKey(NamedTuple):
    """An object. A member has its own name and the seed of its owner, which for a schema is the database."""

    kind: str
    owner: str
    name: str


def derived_oid(kind: str, seed: str) -> int:
    """The OID for a kind and a seed. Only objects that cannot be renamed use their name directly."""
    return FIRST_USER_OID + crc32(f"{kind}.{seed}".encode()) % 2**30


def built_in_type_oid(name: str) -> int:
    """The OID of a registered type or of its array type, given the canonical name."""
    definition = TYPES.by_name[name.removesuffix("[]")]
    return definition.array_oid if name.endswith("[]") else definition.oid


class Oids:
    """The OIDs of one dictionary, by stored name. The methods do not check that the object exists."""

    __slots__ = ("_seeds",)

    def __init__(self, seeds: Mapping[Any, str]) -> None:
        self._seeds = seeds or {}  # Most dictionaries have none, and a dict answers sooner.

    def seed(self, kind: str, owner: str, name: str) -> str:
        """The seed of the object with a `SeedKey`."""
        return self._seeds.get((kind, owner, name), name)

    def owner_seed(self, name: str) -> str:
        """The seed of a type, table or view."""
        return self._seeds.get(("type", "", name)) or self.seed("class", "", name)

    def spellings(self, enum: SqlType | None) -> list[tuple[str, ...]]:
        """The labels of an enum type: now, and with more and more of its renames undone. Other types have none.

        Renames without `keeps_history` are not listed, but the seeds still tell the first name of each label.
        """
        if enum is None or enum.labels is None:
            return []
        found, owner = [enum.labels], self.owner_seed(enum.name)
        renames = self.seed(LABEL_RENAMES, owner, "").split("\0")
        for new, old in zip(renames[::2], renames[1::2], strict=False):
            found.append(tuple(old if label == new else label for label in found[-1]))
        return [*found, tuple(self.seed("label", owner, label).partition("\0")[0] for label in enum.labels)]

    def named(self, kind: str, name: str) -> int:
        """The OID of an object in a schema, such as a collation."""
        return derived_oid(kind, self.seed(kind, "", name))

    def member(self, kind: str, owner: str, name: str) -> int:
        """The OID of a member of a relation or type, such as a policy, a label or the default of a column."""
        seed = self.owner_seed(owner)
        return derived_oid(kind, f"{seed}.{self.seed(kind, seed, name)}")

    def relation(self, name: str) -> int:
        """The OID of a table, view, sequence or index."""
        return system.oid if (system := stored_system_relation(name)) else self.named("class", name)

    def rule(self, view: str) -> int:
        """The OID of a view's rule."""
        return derived_oid("rule", self.owner_seed(view))

    def constraint(self, owner: str, name: str) -> int:
        """The OID of a constraint of a table or domain."""
        return self.member("constraint", owner, bare_name(name))

    def constraint_key(self, owner: str, name: str) -> SeedKey:
        """The key of a constraint's seed."""
        return SeedKey("constraint", self.owner_seed(owner), bare_name(name))

    def trigger(self, relation: str, name: str) -> int:
        """The OID of a trigger."""
        seed = self.owner_seed(relation)
        return derived_oid("trigger", f"{seed}\0{self.seed('trigger', seed, name)}")

    def routine(self, routine: Routine) -> int:
        """The OID of a user-defined routine."""
        return self.named("routine", routine.key.name)

    def schema(self, database: str, name: str) -> int:
        """The OID of a schema, given its own name."""
        seed = self.seed("namespace", self.seed("database", "", database), name)
        return NAMESPACES.get(seed) or derived_oid("namespace", seed)

    def database(self, name: str) -> int:
        """The OID of a database. The default database has the empty name."""
        if not name:
            return DEFAULT_DATABASE
        return RESERVED_DATABASES.get(self.seed("database", "", name)) or self.named("database", name)

    def database_key(self, name: str) -> int:
        """The number under which the large objects of a database are stored."""
        return self.database(name) if name else _DEFAULT_DATABASE_KEY

    def user_types(self, name: str) -> tuple[int, int]:
        """The OIDs of a user-defined type and of its array type."""
        seed = self.seed("type", "", name)
        return STANDARD_DOMAIN_OIDS.get(name) or (derived_oid("type", seed), derived_oid("type", f"_{seed}"))

    def row_types(self, relation: str) -> tuple[int, int]:
        """The OIDs of the row type of a table or view, and of its array type."""
        if system := stored_system_relation(relation):
            return system.oids[1], system.oids[2]
        seed = self.owner_seed(relation)
        return derived_oid("row type", seed), derived_oid("row array type", seed)

    def type(self, t: SqlType) -> int:
        """The OID of any type."""
        if isinstance(t, CatalogType):
            return t.oid
        element = t.element or t
        if isinstance(element, Composite) and element.source != "type":
            return self.row_types(relation_of(element.name))[t.is_array]
        if element.definition is None or isinstance(element, RangeType):
            return self.user_types(element.name)[t.is_array]
        return built_in_type_oid(t.name)


def relations_of(part: str, key: Any, value: Any) -> list[str]:
    """The stored names of the rows that an entry of a dictionary has in ``pg_class``."""
    if part == "tables":
        return [key, *(unique.name for unique in value.unique_keys)]
    return [key] if part in ("views", "sequences", "indexes") or (part == "types" and value.is_composite) else []


def seed_term(key: SeedKey, seed: str) -> tuple[str, int]:
    """The term by which `Dictionary.structure` finds a seed. It finds a relation by the term of its name too."""
    return "oid", derived_oid(key.kind, seed)
