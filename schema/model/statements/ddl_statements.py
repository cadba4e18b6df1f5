"""Parsed DDL statements, as :mod:`exdbsql.schema.ddl.parser` returns them.

`command_tag` returns PostgreSQL's command tag. The actions of ALTER TABLE are in
:mod:`exdbsql.schema.model.statements.ddl_actions`.
"""

import re
from collections.abc import Mapping
from dataclasses import field
from typing import Any, NamedTuple

from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.objects.event_triggers import EventTrigger
from exdbsql.schema.model.objects.homes import HomeChange
from exdbsql.schema.model.objects.partitions import Bound
from exdbsql.schema.model.objects.policies import Command, PolicyClauses
from exdbsql.schema.model.objects.publications import Members, Publication
from exdbsql.schema.model.objects.routines import Routine, RoutineName
from exdbsql.schema.model.objects.schema_objects import SchemaObject
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.objects.table import CommentKey, ForeignKey, IndexDef, Table, View
from exdbsql.schema.model.objects.text_search import SearchConfiguration, SearchDictionary
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.statements.access_actions import AccessAction
from exdbsql.schema.model.statements.ddl_actions import AddColumn, AddConstraint, AlterAction
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.composite_types import Attribute
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType


@lazy_dataclass(frozen=True, kw_only=True)
class DdlStatement:
    """The base of all statements.

    Attributes:
        role: executes the statement and owns what it creates.
        keeps_oids: whether it maintains `Dictionary.oids`. Otherwise a rename changes the OID of its object.
        keeps_history: whether it also records label renames and the order of unique keys there. Definitions that
            each node derives by itself have no history, so that all nodes agree on them.
        keeps_annotations: whether it stores `Check.uses_session_zone`, `Routine.qualifiers` and the domains of a
            materialized view. It is false in the same cases as `keeps_history`, and for a new partition.
        only: the name of the table has ONLY.
        is_step: it is part of a larger statement, which deals with the other tables of a partition tree.
    """

    role: str = SUPERUSER
    keeps_oids: bool = field(default=True, compare=False, repr=False)
    keeps_history: bool = field(default=False, compare=False, repr=False)
    keeps_annotations: bool = field(default=False, compare=False, repr=False)
    only: bool = field(default=False, compare=False, repr=False)
    is_step: bool = field(default=False, compare=False, repr=False)


@lazy_dataclass(frozen=True)
class CreateTable(DdlStatement):
    """``CREATE TABLE``. `table.id` is 0; constraints that were not named have the name "".

    `sequences`: the options of the sequences of serial and identity columns, by column.
    `exclusions`: the EXCLUDE constraints, and the unique indexes of a restored table.
    `omitted`: the fields of `table` that a session takes from its settings.
    """

    table: Table
    if_not_exists: bool = False
    sequences: tuple[tuple[str, SequenceOptions], ...] = ()
    exclusions: tuple[IndexDef, ...] = field(default=(), kw_only=True)
    omitted: frozenset[str] = field(default=frozenset(), kw_only=True, compare=False, repr=False)


@lazy_dataclass(frozen=True, kw_only=True)
class CreatePartition(CreateTable):
    """``CREATE TABLE ... PARTITION OF``. `table` has no columns, and `actions` add its own defaults and constraints."""

    parent: str
    bound: Bound
    actions: tuple[AlterAction, ...]
    declares_kind: bool


@lazy_dataclass(frozen=True)
class LikeClause:
    """``LIKE source`` in CREATE TABLE. `included` holds the options in lower case. `position` other elements precede it."""

    source: str
    included: frozenset[str]
    position: int


@lazy_dataclass(frozen=True)
class CreateTableLike(CreateTable):
    """``CREATE TABLE`` with LIKE, which :mod:`exdbsql.schema.ddl.like` turns into plain DDL. `table` has no columns.

    Attributes:
        elements: the texts of the other columns and constraints.
        head, tail: the text before and after the parentheses.
    """

    clauses: tuple[LikeClause, ...] = ()
    elements: tuple[str, ...] = ()
    head: str = ""
    tail: str = ""


@lazy_dataclass(frozen=True)
class DropByName(DdlStatement):
    """The base of the statements ``DROP kind [IF EXISTS] name, ... [CASCADE]``."""

    names: tuple[str, ...]
    if_exists: bool = False
    cascade: bool = False


@lazy_dataclass(frozen=True)
class DropTable(DropByName):
    """``DROP TABLE a, b``: the tables and their indexes; with `cascade`, foreign keys and views that refer to them."""


@lazy_dataclass(frozen=True)
class CreateMaterializedView(CreateTable):
    """``CREATE MATERIALIZED VIEW``, with the column types that the session has derived."""


@lazy_dataclass(frozen=True)
class DropMaterializedView(DropTable):
    """``DROP MATERIALIZED VIEW``."""


@lazy_dataclass(frozen=True)
class CreateIndex(DdlStatement):
    """``CREATE INDEX``. An index that was not named has the name "". `concurrently` selects a weaker table lock.

    `classes` has the operator class of each key part as written, because a btree index does not keep them.
    """

    index: IndexDef
    if_not_exists: bool = False
    concurrently: bool = False
    classes: tuple[str | None, ...] = field(default=(), compare=False, repr=False)


@lazy_dataclass(frozen=True)
class DropIndex(DropByName):
    """``DROP INDEX a, b``; with `cascade`, also the foreign keys that need them."""


@lazy_dataclass(frozen=True)
class CreateType(DdlStatement):
    """``CREATE TYPE name AS ENUM (labels)`` or ``AS (fields)``."""

    type: SqlType


@lazy_dataclass(frozen=True)
class CreateDomain(CreateType):
    """``CREATE DOMAIN``. Without `sets_default`, it has the default of its parent."""

    sets_default: bool = field(default=False, compare=False, repr=False)


@lazy_dataclass(frozen=True)
class AlterDomain(DdlStatement):
    """``ALTER DOMAIN``: the definition that the statement was parsed against, and the new one."""

    old: Domain
    new: Domain
    sets_default: bool = field(default=False, compare=False, repr=False)


@lazy_dataclass(frozen=True)
class AddLabel:
    """``ADD VALUE [IF NOT EXISTS] 'label' [BEFORE | AFTER 'neighbour']``."""

    label: str
    if_not_exists: bool = False
    neighbour: str | None = None
    before: bool = False


@lazy_dataclass(frozen=True)
class RenameLabel:
    """``RENAME VALUE 'label' TO 'new_label'``."""

    label: str
    new_label: str


@lazy_dataclass(frozen=True)
class RenameType:
    """``RENAME TO name``."""

    name: str


class AttributeChange(NamedTuple):
    """ADD, DROP, ALTER or RENAME ATTRIBUTE. `new` is None for DROP, and has only the name for RENAME."""

    verb: str
    name: str
    new: Attribute | None
    if_exists: bool = False
    cascade: bool = False


@lazy_dataclass(frozen=True)
class ChangeAttributes:
    """The actions of ALTER TYPE on the fields of a composite type."""

    changes: tuple[AttributeChange, ...]

    @property
    def only_drops(self) -> bool:
        """Whether all changes are DROP ATTRIBUTE."""
        return all(change.verb == "drop" for change in self.changes)


@lazy_dataclass(frozen=True)
class AlterType(DdlStatement):
    """``ALTER TYPE``."""

    name: str
    action: AddLabel | RenameLabel | RenameType | ChangeAttributes


@lazy_dataclass(frozen=True)
class DropType(DropByName):
    """``DROP TYPE a, b``; with `cascade`, also the columns, defaults, constraints and views that use them."""


@lazy_dataclass(frozen=True)
class DropDomain(DropType):
    """``DROP DOMAIN``."""


@lazy_dataclass(frozen=True)
class AlterTable(DdlStatement):
    """``ALTER TABLE``: the actions, in order."""

    name: str
    actions: tuple[AlterAction, ...]
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class AlterMaterializedView(AlterTable):
    """``ALTER MATERIALIZED VIEW``. If it sets `is_populated`, its action changes nothing."""

    is_populated: bool | None = None


@lazy_dataclass(frozen=True)
class CreateSequence(DdlStatement):
    """``CREATE SEQUENCE``."""

    name: str
    options: SequenceOptions
    if_not_exists: bool = False
    is_temporary: bool = False


@lazy_dataclass(frozen=True)
class AlterIndex(DdlStatement):
    """``ALTER INDEX ... RENAME TO``, or SET or RESET of `options`. The value None resets an option."""

    name: str
    new_name: str
    if_exists: bool = False
    options: tuple[tuple[str, str | None], ...] = ()


@lazy_dataclass(frozen=True)
class AttachIndex(DdlStatement):
    """``ALTER INDEX name ATTACH PARTITION partition``."""

    name: str
    partition: str


@lazy_dataclass(frozen=True)
class AlterSequence(DdlStatement):
    """``ALTER SEQUENCE``: the changed options or the new name. ``options.restart`` does not affect the dictionary."""

    name: str
    options: SequenceOptions
    if_exists: bool = False
    new_name: str | None = None


@lazy_dataclass(frozen=True)
class DropSequence(DropByName):
    """``DROP SEQUENCE a, b``; with `cascade`, also the defaults that take values from them."""


@lazy_dataclass(frozen=True)
class CreateView(DdlStatement):
    """``CREATE VIEW`` and ``CREATE OR REPLACE VIEW``. `options` are the security options that are on."""

    view: View
    or_replace: bool = False
    options: frozenset[str] = frozenset()


@lazy_dataclass(frozen=True)
class SetViewOptions(DdlStatement):
    """``ALTER VIEW ... SET (...)``, ``RESET (...)`` and ``ALTER COLUMN``.

    `check_option` is None if it stays. In `defaults`, the expression of a column is None for DROP DEFAULT.
    """

    name: str
    options: Mapping[str, bool]
    if_exists: bool = False
    tag: str = "ALTER VIEW"
    check_option: str | None = None
    defaults: tuple[tuple[str, str | None], ...] = ()


@lazy_dataclass(frozen=True)
class AlterView(DdlStatement):
    """``ALTER VIEW ... RENAME TO``, or with `column` (its old and new name) ``RENAME COLUMN``."""

    name: str
    new_name: str
    if_exists: bool = False
    column: tuple[str, str] | None = None


@lazy_dataclass(frozen=True)
class DropView(DropByName):
    """``DROP VIEW a, b``; with `cascade`, also the views that read them."""


@lazy_dataclass(frozen=True)
class CommentOn(DdlStatement):
    """``COMMENT ON ... IS 'text'``. None removes the comment."""

    key: CommentKey
    text: str | None


@lazy_dataclass(frozen=True)
class Respell(DdlStatement):
    """Replaces a stored text by one with the same meaning, in the `entries` (part, name). It has no SQL syntax."""

    old: str
    new: str
    entries: tuple[tuple[str, str], ...]


@lazy_dataclass(frozen=True)
class NoEffect(DdlStatement):
    """A statement that changes nothing, such as ``ALTER INDEX ... SET (fillfactor = 70)``. `relation` must exist."""

    tag: str
    relation: str | None = None


@lazy_dataclass(frozen=True)
class AccessChange(DdlStatement):
    """A statement on roles, owners or privileges."""

    tag: str
    action: AccessAction
    database: str = ""


@lazy_dataclass(frozen=True)
class CreateExtension(DdlStatement):
    """``CREATE EXTENSION``. The stored name of an extension has the form of a schema's."""

    name: str
    schema: str
    version: str | None
    if_not_exists: bool
    cascade: bool = False


@lazy_dataclass(frozen=True)
class AlterExtension(DdlStatement):
    """``ALTER EXTENSION ... SET SCHEMA``, or ``UPDATE`` if `schema` is None."""

    name: str
    schema: str | None
    version: str | None


@lazy_dataclass(frozen=True)
class DropExtension(DropByName):
    """``DROP EXTENSION``."""


@lazy_dataclass(frozen=True)
class CommentOnExtension(DdlStatement):
    """``COMMENT ON EXTENSION``."""

    name: str
    text: str | None


@lazy_dataclass(frozen=True)
class CreateSchema(DdlStatement):
    """``CREATE SCHEMA``."""

    name: str
    owner: str | None = None
    if_not_exists: bool = False


@lazy_dataclass(frozen=True)
class AlterSchema(DdlStatement):
    """``ALTER SCHEMA ... RENAME TO``."""

    name: str
    new_name: str


@lazy_dataclass(frozen=True)
class DropSchema(DropByName):
    """``DROP SCHEMA a, b``; with `cascade`, also their objects."""


@lazy_dataclass(frozen=True)
class SetSchema(DdlStatement):
    """``ALTER kind name SET SCHEMA``."""

    kind: str
    name: str
    schema: str
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class CreateDatabase(DdlStatement):
    """``CREATE DATABASE``. `ignored` are the options for text that cannot be honoured. A session refuses them."""

    name: str
    owner: str | None = None
    ignored: tuple[str, ...] = ()
    template: str | None = None
    flags: tuple[tuple[str, bool], ...] = ()
    ctype: str | None = None
    is_distributed: bool = False


@lazy_dataclass(frozen=True)
class AlterDatabase(DdlStatement):
    """``ALTER DATABASE`` with RENAME TO, `flags`, SET or RESET. None stands for all settings, or for the default value.

    Only a node itself makes a statement with `home`.
    """

    name: str
    setting: str | None = None
    value: str | None = None
    new_name: str | None = None
    from_current: bool = False
    flags: tuple[tuple[str, bool], ...] | None = None
    home: HomeChange | None = None


@lazy_dataclass(frozen=True)
class DropDatabase(DdlStatement):
    """``DROP DATABASE``."""

    name: str
    if_exists: bool = False
    force: bool = False


class SettingChange(NamedTuple):
    """SET or RESET. None stands for all settings, or for no value. The session resolves FROM CURRENT."""

    name: str | None
    value: str | None = None
    from_current: bool = False


@lazy_dataclass(frozen=True)
class CreateRoutine(DdlStatement):
    """``CREATE FUNCTION``, ``PROCEDURE`` or ``AGGREGATE``. The result of `routine` is "" if none was declared."""

    routine: Routine
    or_replace: bool = False
    settings: tuple[SettingChange, ...] = ()


@lazy_dataclass(frozen=True)
class AlterRoutine(DdlStatement):
    """``ALTER FUNCTION`` and its siblings. `options` are fields of `Routine`."""

    target: RoutineName
    options: Mapping[str, Any] = field(default_factory=dict)
    settings: tuple[SettingChange, ...] = ()
    new_name: str | None = None
    schema: str | None = None


@lazy_dataclass(frozen=True)
class DropRoutine(DdlStatement):
    """``DROP FUNCTION`` and its siblings."""

    names: tuple[RoutineName, ...]
    if_exists: bool = False
    cascade: bool = False


@lazy_dataclass(frozen=True)
class CommentOnRoutine(DdlStatement):
    """``COMMENT ON FUNCTION`` and its siblings."""

    target: RoutineName
    text: str | None


@lazy_dataclass(frozen=True)
class CreatePolicy(DdlStatement):
    """``CREATE POLICY``. A session sets `session_user`."""

    name: str
    relation: str
    is_permissive: bool
    command: Command
    clauses: PolicyClauses
    session_user: str | None = None


@lazy_dataclass(frozen=True)
class AlterPolicy(DdlStatement):
    """``ALTER POLICY``. A session sets `session_user`."""

    name: str
    relation: str
    clauses: PolicyClauses
    new_name: str | None = None
    session_user: str | None = None


@lazy_dataclass(frozen=True)
class DropPolicy(DdlStatement):
    """``DROP POLICY``."""

    name: str
    relation: str
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class CommentOnPolicy(DdlStatement):
    """``COMMENT ON POLICY``."""

    name: str
    relation: str
    text: str | None


@lazy_dataclass(frozen=True)
class CreateObject(DdlStatement):
    """CREATE for an object without members. `kind` is a key of `schema_objects.PARTS`.

    `source` is the name after the COPY of a text search configuration, and whether that is built in.
    """

    kind: str
    definition: SchemaObject | Publication | EventTrigger | SearchConfiguration | SearchDictionary
    if_not_exists: bool = False
    source: tuple[str, bool] | None = None


@lazy_dataclass(frozen=True)
class AlterObject(DdlStatement):
    """ALTER or COMMENT for the objects of `CreateObject`. `fields` are the new values in the definition."""

    kind: str
    name: str
    fields: Mapping[str, Any]
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class AlterMapping(AlterObject):
    """ADD, ALTER or DROP MAPPING. A dictionary is given by its name, and whether it is built in."""

    verb: str = "add"
    tokens: tuple[str, ...] = ()
    dictionaries: tuple[tuple[str, bool], ...] = ()
    replaced: tuple[str, bool] | None = None
    skips_missing: bool = False


@lazy_dataclass(frozen=True)
class DropObject(DdlStatement):
    """DROP for the objects of `CreateObject`."""

    kind: str
    names: tuple[str, ...]
    if_exists: bool = False
    cascade: bool = False


@lazy_dataclass(frozen=True)
class AlterPublication(DdlStatement):
    """``ALTER PUBLICATION``. `verb` is add, set or drop, for the members. `fields` are new values in the definition."""

    name: str
    verb: str
    tables: Members
    schemas: Members
    fields: Mapping[str, Any]


@lazy_dataclass(frozen=True)
class CreatePublication(AlterPublication):
    """``CREATE PUBLICATION``, as the change of an empty one."""


@lazy_dataclass(frozen=True)
class CreateTrigger(DdlStatement):
    """``CREATE TRIGGER``."""

    trigger: Trigger
    or_replace: bool = False

    @property
    def relation(self) -> str:
        """The table or view."""
        return self.trigger.relation


@lazy_dataclass(frozen=True)
class AlterTrigger(DdlStatement):
    """``ALTER TRIGGER ... RENAME TO``."""

    name: str
    relation: str
    new_name: str


@lazy_dataclass(frozen=True)
class DropTrigger(DdlStatement):
    """``DROP TRIGGER``."""

    name: str
    relation: str
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class CommentOnTrigger(DdlStatement):
    """``COMMENT ON TRIGGER``."""

    name: str
    relation: str
    text: str | None


RoutineStatement = CreateRoutine | AlterRoutine | DropRoutine | CommentOnRoutine
PolicyStatement = CreatePolicy | AlterPolicy | DropPolicy | CommentOnPolicy
TriggerStatement = CreateTrigger | AlterTrigger | DropTrigger | CommentOnTrigger
ObjectStatement = CreateObject | AlterObject | DropObject
ExtensionStatement = CreateExtension | AlterExtension | DropExtension | CommentOnExtension
Drop = DropTable | DropIndex | DropSequence | DropView
NamespaceStatement = CreateSchema | AlterSchema | DropSchema | SetSchema | CreateDatabase | AlterDatabase | DropDatabase


def command_tag(stmt: DdlStatement) -> str:
    """PostgreSQL's command tag: ``CREATE TABLE``, ``ALTER SEQUENCE``, ``COMMENT`` ..."""
    if isinstance(stmt, (NoEffect, AccessChange, SetViewOptions)):
        return stmt.tag
    if isinstance(stmt, CreateTableLike | CreatePartition):
        return "CREATE TABLE"
    if isinstance(stmt, AttachIndex):
        return "ALTER INDEX"
    if isinstance(stmt, SetSchema):
        return f"ALTER {stmt.kind.upper()}"
    if isinstance(stmt, CreateRoutine):
        return f"CREATE {stmt.routine.kind.upper()}"
    if isinstance(stmt, AlterRoutine):
        return f"ALTER {stmt.target.kind.upper()}"
    if isinstance(stmt, DropRoutine):
        return f"DROP {stmt.names[0].kind.upper()}"
    words = " ".join(re.findall("[A-Z][a-z]+", type(stmt).__name__)).upper()
    if isinstance(stmt, ObjectStatement):
        is_comment = isinstance(stmt, AlterObject) and "comment" in stmt.fields
        return "COMMENT" if is_comment else f"{words.split()[0]} {stmt.kind.upper()}"
    return "COMMENT" if words.startswith("COMMENT") else words


def added_foreign_keys(stmt: DdlStatement) -> list[ForeignKey]:
    """The foreign keys that CREATE TABLE or ALTER TABLE declares."""
    if isinstance(stmt, CreateTable):
        return list(stmt.table.foreign_keys)
    return [
        added.constraint
        for action in (stmt.actions if isinstance(stmt, AlterTable) else ())
        for added in (action.constraints if isinstance(action, AddColumn) else (action,))
        if isinstance(added, AddConstraint) and isinstance(added.constraint, ForeignKey)
    ]
