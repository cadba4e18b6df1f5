"""The interface of a dictionary's binder. :mod:`exdbsql.engine.query.bound` implements it."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Protocol

from exdbsql.schema.errors import Error
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Check, Table, View
from exdbsql.schema.types.sql_types import SqlType


class Definition(Protocol):
    """A stored text with the meaning of each name in it.

    Attributes:
        error: why it does not bind. It then knows only the objects that it has by their stored names.
    """

    error: Error | None

    @property
    def references(self) -> set[Ref]:
        """The objects that it uses."""

    @property
    def routines(self) -> dict[int, Routine]:
        """The routine of each call, by the offset of the call."""

    @property
    def built_ins(self) -> set[ObjectKey]:
        """The keys of the built-in functions that it calls, as far as `Dictionary.guarded_built_ins` has their names."""

    def is_equivalent(self, other: Any, changes: Changes) -> bool:
        """Whether the names in another spelling of its tree mean the same after the changes."""


class Binder[D](NamedTuple):
    """The functions of the binder, which document them. `D` is the dictionary."""

    bind: Callable[[StoredText, D], Definition]
    printed: Callable[[Any, Changes, D, bool], str]
    explicit: Callable[[Any, Changes, D], str]
    retyped: Callable[[StoredText, str, D, D], str]
    row_type: Callable[[str, D], SqlType]
    view_row_type: Callable[[D, View], SqlType]
    bound_check: Callable[[D, Table, Check], Any]
    reads_zone: Callable[[D, Table, str], bool]
    catalog_source: Callable[[Any], Any]
    object_names: Callable[[Any], Any]
    column_names: Callable[[str, D], Sequence[str]]
    shown: Callable[[StoredText, Any, bool], str]
    same_expression: Callable[[str, str, Table, D], bool]
    result_type: Callable[[str, D], str]
    is_built_in_function: Callable[[str], bool]
    built_ins: Callable[[str | None], list[BuiltIn]]
    built_in_inputs: Callable[[str], list[tuple[str, ...]]]
    with_checked_fields: Callable[[D, Any], Any]
    is_hidden: Callable[[Routine, Sequence[str]], bool]
    is_member: Callable[[Manifest, str, Sequence[str] | None], bool]
    partition_key_types: Callable[[D, Table], list[SqlType]]
    check_partition_key: Callable[[D, Table], None]
    check_row_filter: Callable[[D, Table, str], None]
