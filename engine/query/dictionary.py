"""The class of all dictionaries. Internal signatures name its base, :mod:`exdbsql.schema.model.dictionary`."""

from collections.abc import Mapping
from hashlib import sha256
from typing import Final, Self, cast

from exdbsql.engine.query.bound.service import BINDER
from exdbsql.schema.changes.apply import apply_ddl
from exdbsql.schema.model import dictionary as model
from exdbsql.schema.model.binder import Binder
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.script import canonical_sql
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.versioning.overrides import active_overrides


class Dictionary(model.Dictionary):
    """An immutable set of definitions. ``Dictionary()`` is empty."""

    __slots__ = ()

    @property
    def binder(self) -> Binder[model.Dictionary]:
        return BINDER

    @property
    def new(self) -> type[model.Dictionary]:
        return Dictionary

    def with_ddl(self, stmt: DdlStatement) -> Self:
        preview = self._preview
        if preview is not None and preview[0] is stmt and active_overrides() is None:
            object.__setattr__(self, "_preview", None)  # Otherwise each dictionary would keep all later ones in memory.
            return cast("Self", preview[1])
        return cast("Self", apply_ddl(self.indexed(), stmt).indexed())

    @property
    def all_types(self) -> Mapping[str, SqlType]:
        return Names(self, STORED_PATH).types

    def to_sql(self) -> str:
        return canonical_sql(self, explicit=["strict_conflicts"])

    def digest(self) -> str:
        return sha256(canonical_sql(self).encode("utf-8", "surrogatepass")).hexdigest()


new_dictionary: Final[type[model.Dictionary]] = Dictionary
"""The constructor, for modules whose signatures name the base class."""
