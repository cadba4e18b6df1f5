"""The object identifiers (OIDs) of user-defined objects. Callers ask `Dictionary.oid_of`.

An OID is a hash of the object's kind and seed, so it is the same on all nodes. The seed is the stored name that the
object had at its creation. The OIDs of members, such as constraints, also depend on the seed of their owner.
"""

from collections.abc import Mapping
from typing import Final
from zlib import crc32

from exdbsql.schema.base.stored_names import bare_name, stored_schema
from exdbsql.schema.catalogs.declarations import (
    stored_system_relation,
)
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.row_types import relation_of
from exdbsql.schema.types.catalog_types import CatalogType
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType

FIRST_USER_OID: Final = 16384
NAMESPACES: Final = {"pg_catalog": 11, "public": 2200, "information_schema": 13000, "pg_temp": 13001}
DEFAULT_DATABASE: Final = 5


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

    def __init__(self, seeds: Mapping[tuple[str, str, str], str]) -> None:
        self._seeds = seeds

    def _seed(self, kind: str, name: str, member: str = "") -> str:
        return self._seeds.get((kind, name, member), member or name)

    def named(self, kind: str, name: str) -> int:
        """The OID of an object in a schema, such as a collation."""
        return derived_oid(kind, self._seed(kind, name))

    def member(self, kind: str, owner: str, name: str) -> int:
        """The OID of a member of a relation or type, such as a policy, a label or the default of a column."""
        return derived_oid(kind, f"{self._seed('class', owner)}.{self._seed(kind, owner, name)}")

    def relation(self, name: str) -> int:
        """The OID of a table, view, sequence or index."""
        return system.oid if (system := stored_system_relation(name)) else self.named("class", name)

    def rule(self, view: str) -> int:
        """The OID of a view's rule."""
        return derived_oid("rule", self._seed("class", view))

    def constraint(self, owner: str, name: str) -> int:
        """The OID of a constraint of a table or domain."""
        return self.member("constraint", owner, bare_name(name))

    def trigger(self, relation: str, name: str) -> int:
        """The OID of a trigger."""
        return derived_oid("trigger", f"{self._seed('class', relation)}\0{self._seed('trigger', relation, name)}")

    def routine(self, routine: Routine) -> int:
        """The OID of a user-defined routine."""
        return self.named("routine", routine.key.name)

    def schema(self, database: str, name: str) -> int:
        """The OID of a schema, given its own name."""
        seed = self._seeds.get(("namespace", stored_schema(database, name), ""), name)
        return NAMESPACES.get(seed) or derived_oid("namespace", seed)

    def database(self, name: str) -> int:
        """The OID of a database. The default database has the empty name."""
        return self.named("database", name) if name else DEFAULT_DATABASE

    def user_types(self, name: str) -> tuple[int, int]:
        """The OIDs of a user-defined type and of its array type."""
        seed = self._seed("class", name)
        return derived_oid("type", seed), derived_oid("type", f"_{seed}")

    def row_types(self, relation: str) -> tuple[int, int]:
        """The OIDs of the row type of a table or view, and of its array type."""
        if system := stored_system_relation(relation):
            return system.oids[1], system.oids[2]
        seed = self._seed("class", relation)
        return derived_oid("row type", seed), derived_oid("row array type", seed)

    def type(self, t: SqlType) -> int:
        """The OID of any type."""
        if isinstance(t, CatalogType):
            return t.oid
        element = t.element or t
        if isinstance(element, Composite) and element.source != "type":
            return self.row_types(relation_of(element.name))[t.is_array]
        if element.definition is None:
            return self.user_types(element.name)[t.is_array]
        return built_in_type_oid(t.name)
