"""Immutable definitions of tables, columns, constraints, indexes, sequences and views.

Expressions are canonical SQL text, which the query layer parses. In a parsed statement, the name of a constraint or an
index may be empty. The dictionary then chooses a name as PostgreSQL does.
"""

from collections.abc import Container
from collections.abc import Sequence as Names
from dataclasses import field, replace
from enum import Enum
from typing import Final, Literal

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY, ConflictPolicy
from exdbsql.schema.model.objects.partitions import PartitionKey, PartitionOf
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import BPCHAR, SqlType

ErrorAction = Literal["abort", "quarantine"]
StorageOption = Literal["auto", "memory", "disk"]


class TableKind(Enum):
    """How a table's rows reach other nodes (docs/reference/table-kinds.md). The value is the DDL keyword."""

    REPLICATED = "REPLICATED"
    DISTRIBUTED = "DISTRIBUTED"
    LOCAL = "LOCAL"


REPLICATED: Final = TableKind.REPLICATED
"""For code that runs with each commit: to find a member in its class takes the interpreter longer than most of what is done there."""


class Identity(Enum):
    """How an identity column uses its sequence. The value is the DDL spelling."""

    ALWAYS = "ALWAYS"
    BY_DEFAULT = "BY DEFAULT"


class OnCommit(Enum):
    """The effect of a commit on a temporary table. The value is the DDL spelling."""

    PRESERVE_ROWS = "PRESERVE ROWS"
    DELETE_ROWS = "DELETE ROWS"
    DROP = "DROP"


@lazy_dataclass(frozen=True)
class Column:
    """A column.

    Attributes:
        default: text of a SQL expression, or None.
        generated: text of the expression that the stored value is computed by, or None.
        identity: for an identity column, how its sequence is used; the sequence says that the column owns it.
        domain: the declared domain, whose base type is `type`.
        collation: None for the default collation.
        key_rule: the rule of `collation` if that is nondeterministic, or else `PADDING_RULE` if the column
            `keeps_padding`. The dictionary sets it.
        is_virtual: a generated column is declared without STORED. Rows hold its values all the same.
    """

    name: str
    type: SqlType
    not_null: bool = False
    default: str | None = None
    generated: str | None = None
    identity: Identity | None = None
    domain: Domain | None = None
    collation: str | None = None
    key_rule: str | None = field(default=None, kw_only=True)
    is_virtual: bool = field(default=False, kw_only=True)

    @property
    def generation_kind(self) -> str:
        """``stored`` or ``virtual``; empty unless the column is generated."""
        return "" if self.generated is None else "virtual" if self.is_virtual else "stored"

    @property
    def keeps_padding(self) -> bool:
        """Whether it stores bpchar values of any length with their trailing spaces."""
        return (self.type.element or self.type) == BPCHAR


@lazy_dataclass(frozen=True)
class UniqueKey:
    """A PRIMARY KEY or UNIQUE constraint over `columns`, in the order of the key.

    Attributes:
        deferrable: whether checking may wait until commit.
        initially_deferred: whether it waits unless SET CONSTRAINTS says otherwise.
        nulls_not_distinct: NULLs count as equal.
        is_primary: a deferrable PRIMARY KEY. It cannot identify rows, because it allows temporary duplicates.
        include: the columns after INCLUDE. The key is dropped with any of them.
    """

    name: str
    columns: tuple[str, ...]
    deferrable: bool = False
    initially_deferred: bool = False
    nulls_not_distinct: bool = False
    is_primary: bool = False
    include: tuple[str, ...] = ()

    def as_index(self, table: str) -> IndexDef:
        """The index that the catalogs show for it."""
        columns, nulls_equal = tuple(map(IndexColumn, self.columns)), self.nulls_not_distinct
        return IndexDef(self.name, table, columns, True, include=self.include, nulls_not_distinct=nulls_equal)


@lazy_dataclass(frozen=True)
class Check:
    """A CHECK constraint; `expression` is SQL text that is not false for any row.

    `is_valid` is False from NOT VALID until VALIDATE CONSTRAINT: older rows may violate the constraint.
    With `uses_session_zone`, it computes in the writer's time zone and not in UTC. Nothing may then test a stored row
    again, because that zone is unknown.
    """

    name: str
    expression: str
    is_valid: bool = True
    uses_session_zone: bool = False


class ReferentialAction(Enum):
    """The action of a foreign key on referencing rows. The value is the DDL spelling."""

    NO_ACTION = "NO ACTION"
    RESTRICT = "RESTRICT"
    CASCADE = "CASCADE"
    SET_NULL = "SET NULL"
    SET_DEFAULT = "SET DEFAULT"


ONLY_CHECKS: Final = frozenset({ReferentialAction.NO_ACTION, ReferentialAction.RESTRICT})
"""The actions that change no referencing row."""


@lazy_dataclass(frozen=True)
class ForeignKey:
    """A FOREIGN KEY constraint.

    Attributes:
        columns: of this table, in order.
        parent: the referenced table.
        parent_columns: its columns, in the same order; empty in a parsed statement where its primary key is meant.
        on_delete_columns: for SET NULL and SET DEFAULT on delete, the columns that are set; empty for all.
        is_valid: False from NOT VALID until VALIDATE CONSTRAINT: older rows may violate the constraint.
        match_full: MATCH FULL, else MATCH SIMPLE.
        deferrable: whether checking may wait until commit.
        initially_deferred: whether it waits unless SET CONSTRAINTS says otherwise.
    """

    name: str
    columns: tuple[str, ...]
    parent: str
    parent_columns: tuple[str, ...] = ()
    on_delete: ReferentialAction = ReferentialAction.NO_ACTION
    on_update: ReferentialAction = ReferentialAction.NO_ACTION
    on_delete_columns: tuple[str, ...] = ()
    match_full: bool = False
    deferrable: bool = False
    initially_deferred: bool = False
    is_valid: bool = True


@lazy_dataclass(frozen=True)
class IndexColumn:
    """A part of an index's key and its direction; NULLs sort last, or first where descending (PostgreSQL's defaults).

    Attributes:
        name: a column, or "" where the part is the value of `expression`.
        nulls_swapped: NULLs sort at the opposite end from the default.
        operator_class: the declared name, or None. A btree index keeps only the `PATTERN_CLASSES`, for the catalogs.
        class_sql: the class and its parameters as DDL; "" in a btree index.
        ignores_padding: a bpchar value loses its trailing spaces in the key. Stored indexes may lack this flag.
        collation: the name after COLLATE, unless it is `inert_collation`.
        inert_collation: a built-in collation that changes no key. Only the catalogs show it.
        key_rule: as in `Column`. The key is then the sort key of the value.
    """

    name: str
    descending: bool = False
    expression: str | None = None
    nulls_swapped: bool = False
    operator_class: str | None = field(default=None, compare=False)
    class_sql: str = ""
    ignores_padding: bool = False
    collation: str | None = field(default=None, kw_only=True)
    inert_collation: str | None = field(default=None, kw_only=True, compare=False)
    key_rule: str | None = field(default=None, kw_only=True)

    @property
    def collated_expression(self) -> str:
        """The expression with its COLLATE clause, or "" for a column."""
        if self.expression and self.collation:
            return f"({self.expression}) COLLATE {quote_name(self.collation)}"
        return self.expression or ""


PADDING_RULE: Final = "padding"
"""The `key_rule` that removes trailing spaces."""

PATTERN_CLASSES: Final = ("text_pattern_ops", "varchar_pattern_ops", "bpchar_pattern_ops")
"""The operator classes with which PostgreSQL orders an index by code point."""

ORDERED_METHODS: Final = ("btree", "hash", "brin")
BUILT_IN_METHODS: Final = (*ORDERED_METHODS, "gin", "gist", "spgist")
"""An index of any other method has no entries."""


@lazy_dataclass(frozen=True)
class Exclusion:
    """What makes an index an EXCLUDE constraint: an operator for each key part, and the timing as in `UniqueKey`."""

    operators: tuple[str, ...]
    deferrable: bool = False
    initially_deferred: bool = False


@lazy_dataclass(frozen=True)
class IndexDef:
    """An index from CREATE INDEX, or an EXCLUDE constraint. A `UniqueKey` represents its own index.

    Attributes:
        where: text of the condition of the rows that a partial index holds, or None.
        include: columns after INCLUDE: not part of the key; rows are in memory, so they change nothing.
        nulls_not_distinct: a unique index treats NULLs as equal.
        options: the names and values after WITH.
    """

    name: str
    table: str
    columns: tuple[IndexColumn, ...]
    unique: bool = False
    where: str | None = None
    include: tuple[str, ...] = ()
    nulls_not_distinct: bool = False
    method: str = "btree"
    options: tuple[tuple[str, str], ...] = ()
    exclusion: Exclusion | None = None

    def as_key(self) -> UniqueKey:
        """The name, columns and timing, by which SET CONSTRAINTS and ON CONFLICT know a constraint."""
        timing = self.exclusion or Exclusion(())
        return UniqueKey(self.name, self.column_names, timing.deferrable, timing.initially_deferred)

    def with_padding(self, *, is_ignored: bool) -> IndexDef:
        """The same index with `ignores_padding` set or cleared. It matters only to a unique cast to bpchar."""
        applies = is_ignored and self.unique
        columns = (
            replace(one, ignores_padding=applies and "bpchar" in (one.expression or "").lower()) for one in self.columns
        )
        return replace(self, columns=tuple(columns))

    def without_inert_collations(self) -> IndexDef:
        """The same index without the collations that only the catalogs show."""
        return replace(self, columns=tuple(replace(one, inert_collation=None) for one in self.columns))

    def as_btree(self) -> IndexDef:
        """The same index without its method, operator classes and options."""
        columns = tuple(
            replace(
                one, class_sql="", operator_class=one.operator_class if one.operator_class in PATTERN_CLASSES else None
            )
            for one in self.columns
        )
        return replace(self, columns=columns, method="btree", options=())

    @property
    def is_plain(self) -> bool:
        """Whether the index is not a partial index, an expression index or an EXCLUDE constraint."""
        return (
            not self.exclusion
            and self.where is None
            and not any(one.expression or one.key_rule for one in self.columns)
        )

    @property
    def column_names(self) -> tuple[str, ...]:
        """Names of the columns, in the order of the key."""
        return tuple(column.name for column in self.columns)


@lazy_dataclass(frozen=True)
class Table:
    """A table. `id` is 0 until the dictionary assigns an ID. IDs are never reused.

    Attributes:
        primary_key: the key that identifies rows. One that is deferrable or has a `key_rule` is among `uniques` instead.
        on_commit: of a temporary table, which belongs to one session and has the kind LOCAL; None for all others.
        query: the canonical query of a materialized view; None for an ordinary table.
        is_populated: False for a materialized view that was created or refreshed WITH NO DATA.
        enforces_references: False after DISABLE TRIGGER ALL. Its changes then cause no foreign key checks or actions.
        storage: where the nodes keep its rows.
        on_conflict: how an exchange resolves the conflicts of a DISTRIBUTED table.
        strict_conflicts: whether writes to evicted keys, and concurrent changes with equal rows, are conflicts.
        on_error: what an exchange does with a row that breaks a constraint.
        counters: the columns whose concurrent changes add up.
        partition_key: of a partitioned table, which has no rows of its own.
        partition_of: the parent and the bound of a partition.
        has_late_constraints: stored rows may break any constraint but the primary key
            (:mod:`exdbsql.schema.model.late_constraints`).
    """

    id: int
    name: str
    kind: TableKind
    columns: tuple[Column, ...]
    primary_key: UniqueKey | None = None
    uniques: tuple[UniqueKey, ...] = ()
    checks: tuple[Check, ...] = ()
    foreign_keys: tuple[ForeignKey, ...] = ()
    on_commit: OnCommit | None = None
    query: str | None = None
    is_populated: bool = True
    enforces_references: bool = True
    storage: StorageOption = "auto"
    on_conflict: ConflictPolicy = NO_POLICY
    partition_key: PartitionKey | None = None
    partition_of: PartitionOf | None = None
    strict_conflicts: bool = False
    on_error: ErrorAction = "abort"
    counters: tuple[str, ...] = ()
    has_late_constraints: bool = False

    @property
    def is_in_partition_tree(self) -> bool:
        """Whether it is partitioned, or a partition, or both."""
        return self.partition_key is not None or self.partition_of is not None

    @property
    def has_parameters(self) -> bool:
        """Whether its definition has a WITH clause."""
        return bool(self.counters) or (
            self.storage != "auto" or self.on_conflict != NO_POLICY or self.strict_conflicts or self.on_error != "abort"
        )

    @property
    def merges_columns(self) -> bool:
        """Whether an exchange takes the newest value of each column."""
        return self.on_conflict.rule == "newest_column"

    @property
    def has_row_states(self) -> bool:
        """Whether its dots carry counter totals or column times, which an exchange merges."""
        return bool(self.counters) or self.merges_columns

    @property
    def is_temporary(self) -> bool:
        """Whether it belongs to one session."""
        return self.on_commit is not None

    @property
    def column_names(self) -> tuple[str, ...]:
        """Names of the columns, in order."""
        return tuple(column.name for column in self.columns)

    @property
    def column_types(self) -> tuple[SqlType, ...]:
        """Types of the columns, in order."""
        return tuple(column.type for column in self.columns)

    def column_index(self, name: str) -> int:
        """Position of the column, from 0; KeyError where there is none."""
        for position, column in enumerate(self.columns):
            if column.name == name:
                return position
        raise KeyError(name)

    def column(self, name: str) -> Column:
        """The column of that name; KeyError where there is none."""
        return self.columns[self.column_index(name)]

    def has_column(self, name: str) -> bool:
        """Whether there is a column of that name."""
        return any(column.name == name for column in self.columns)

    def may_be_null(self, column: Column) -> bool:
        """Whether a stored row can have NULL in one of the columns."""
        in_key = self.primary_key is not None and column.name in self.primary_key.columns
        return not in_key and (self.has_late_constraints or not column.not_null)

    def has_key_rule(self, names: Container[str]) -> bool:
        """Whether one of these columns has a `key_rule`."""
        return any(column.key_rule and column.name in names for column in self.columns)

    def key_parts(self, key: UniqueKey) -> tuple[IndexColumn, ...]:
        """The parts of the index that checks a key."""
        return tuple(IndexColumn(name, key_rule=self.column(name).key_rule) for name in key.columns)

    def column_positions(self, names: Names[str]) -> tuple[int, ...]:
        """Positions of several columns; KeyError where one is missing."""
        return tuple(map(self.column_index, names))

    @property
    def key_positions(self) -> tuple[int, ...]:
        """Positions of the primary key's columns; empty where there is no primary key."""
        return self.column_positions(self.primary_key.columns) if self.primary_key else ()

    @property
    def declared_primary_key(self) -> UniqueKey | None:
        """The PRIMARY KEY constraint, even if it is deferrable."""
        return self.primary_key or next((key for key in self.uniques if key.is_primary), None)

    @property
    def certain_keys(self) -> tuple[UniqueKey, ...]:
        """The unique keys that are not deferrable."""
        return tuple(key for key in self.unique_keys if not key.deferrable)

    @property
    def unique_keys(self) -> tuple[UniqueKey, ...]:
        """The primary key, if there is one, and the unique constraints."""
        return ((self.primary_key,) if self.primary_key else ()) + self.uniques

    @property
    def constraint_names(self) -> tuple[str, ...]:
        """Names of all constraints: keys, checks, foreign keys."""
        names = [key.name for key in self.unique_keys] + [check.name for check in self.checks]
        return (*names, *(key.name for key in self.foreign_keys))


@lazy_dataclass(frozen=True)
class Sequence:
    """A sequence of numbers.

    Attributes:
        id: 0 until the dictionary gives it one, from the same counter as tables; never used again after a drop.
        type: smallint, integer or bigint.
        minimum, maximum: lowest and highest value.
        cache: how many values a session takes at once.
        cycle: whether it wraps around when it is exhausted.
        owned_by: table and column with which it is dropped, or None.
    """

    id: int
    name: str
    type: SqlType
    start: int
    increment: int
    minimum: int
    maximum: int
    cache: int = 1
    cycle: bool = False
    owned_by: tuple[str, str] | None = None


@lazy_dataclass(frozen=True)
class View:
    """A view. A temporary view belongs to one session.

    `query` is canonical SQL text. `columns` holds the declared column names, if any.
    `check_option` is "local", "cascaded" or empty. `defaults` has pairs of a column and an expression, sorted.
    """

    name: str
    query: str
    columns: tuple[str, ...] = ()
    is_temporary: bool = False
    check_option: str = ""
    defaults: tuple[tuple[str, str], ...] = ()

    @property
    def has_write_options(self) -> bool:
        """Whether it has a check option or defaults, which need the longer stored form."""
        return bool(self.check_option or self.defaults)


@lazy_dataclass(frozen=True)
class CommentKey:
    """Identifies the object of a comment.

    Attributes:
        kind: the word in DDL: TABLE, COLUMN, CONSTRAINT, INDEX, SEQUENCE, TYPE or VIEW.
        name: of the object; of a column or constraint, the name of its table.
        part: the name of the column or constraint, else "".
    """

    kind: str
    name: str
    part: str = ""

    @property
    def is_public_schema(self) -> bool:
        """Whether the object is the schema public of any database."""
        return self.kind == "SCHEMA" and bare_name(self.name) == PUBLIC_SCHEMA
