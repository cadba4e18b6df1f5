"""The parsed actions of ALTER TABLE. An unnamed constraint has the name "". CHECK expressions are not yet validated."""

from dataclasses import field

from exdbsql.schema.model.objects.conflict_policy import ConflictPolicy
from exdbsql.schema.model.objects.partitions import Bound
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.objects.table import (
    Check,
    Column,
    ErrorAction,
    ForeignKey,
    Identity,
    IndexDef,
    StorageOption,
    UniqueKey,
)
from exdbsql.schema.model.objects.triggers import Firing
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType


@lazy_dataclass(frozen=True)
class AlterAction:
    """The base of all actions."""


@lazy_dataclass(frozen=True)
class AddConstraint(AlterAction):
    """``ADD [CONSTRAINT name] ...``; `primary` makes a UniqueKey the primary key. The `include` columns must exist."""

    constraint: UniqueKey | Check | ForeignKey | IndexDef
    primary: bool = False
    include: tuple[str, ...] = ()
    no_inherit: bool = field(default=False, compare=False)


@lazy_dataclass(frozen=True)
class UseIndex(AlterAction):
    """``ADD [CONSTRAINT name] {PRIMARY KEY | UNIQUE} USING INDEX index``. With `keeps_include`, the key gets its INCLUDE."""

    name: str
    index: str
    primary: bool
    deferrable: bool
    initially_deferred: bool
    keeps_include: bool = field(default=True, compare=False)


@lazy_dataclass(frozen=True)
class AlterConstraint(AlterAction):
    """``ALTER CONSTRAINT``: when a foreign key is checked."""

    name: str
    deferrable: bool
    initially_deferred: bool


@lazy_dataclass(frozen=True)
class SetExpression(AlterAction):
    """``ALTER COLUMN ... SET EXPRESSION``. It computes all values of a generated column again."""

    name: str
    expression: str


@lazy_dataclass(frozen=True)
class DropExpression(AlterAction):
    """``ALTER COLUMN ... DROP EXPRESSION``. The column keeps its values."""

    name: str
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class AddColumn(AlterAction):
    """``ADD COLUMN``, with the column's constraints and the options of its sequence."""

    column: Column
    constraints: tuple[AddConstraint, ...] = ()
    if_not_exists: bool = False
    sequence: SequenceOptions | None = None


@lazy_dataclass(frozen=True)
class DropColumn(AlterAction):
    """``DROP COLUMN``; with `cascade`, also what depends on it outside the table, and generated columns."""

    name: str
    if_exists: bool = False
    cascade: bool = False


@lazy_dataclass(frozen=True)
class DropConstraint(AlterAction):
    """``DROP CONSTRAINT``; with `cascade`, also foreign keys that need it."""

    name: str
    if_exists: bool = False
    cascade: bool = False


@lazy_dataclass(frozen=True)
class RenameTable(AlterAction):
    """``RENAME TO``."""

    name: str


@lazy_dataclass(frozen=True)
class RenameColumn(AlterAction):
    """``RENAME COLUMN a TO b``."""

    name: str
    new_name: str


@lazy_dataclass(frozen=True)
class RenameConstraint(AlterAction):
    """``RENAME CONSTRAINT a TO b``."""

    name: str
    new_name: str


@lazy_dataclass(frozen=True)
class SetType(AlterAction):
    """``ALTER COLUMN ... TYPE t [USING expression]``; without `using` values convert by assignment.

    With `only_trims`, it removes the padding of a bpchar column, so views and other dependents may stay.
    """

    name: str
    type: SqlType
    using: str | None = None
    domain: Domain | None = None
    collation: str | None = None
    only_trims: bool = field(default=False, compare=False, repr=False)


@lazy_dataclass(frozen=True)
class SetDefault(AlterAction):
    """``ALTER COLUMN ... SET DEFAULT`` and ``DROP DEFAULT`` (None). The text is canonical once the dictionary took it."""

    name: str
    default: str | None


@lazy_dataclass(frozen=True)
class SetNotNull(AlterAction):
    """``ALTER COLUMN ... SET NOT NULL`` and ``DROP NOT NULL``."""

    name: str
    not_null: bool


@lazy_dataclass(frozen=True)
class ValidateConstraint(AlterAction):
    """``VALIDATE CONSTRAINT``, or without `is_valid` its reverse, which only an UPDATE of pg_constraint makes."""

    name: str
    is_valid: bool = True


@lazy_dataclass(frozen=True)
class AddIdentity(AlterAction):
    """``ALTER COLUMN ... ADD GENERATED ... AS IDENTITY [(options)]``."""

    name: str
    identity: Identity
    options: SequenceOptions


@lazy_dataclass(frozen=True)
class SetIdentity(AlterAction):
    """``ALTER COLUMN ... SET GENERATED ...``, ``SET`` with a sequence option, and ``RESTART``."""

    name: str
    identity: Identity | None
    options: SequenceOptions


@lazy_dataclass(frozen=True)
class DropIdentity(AlterAction):
    """``ALTER COLUMN ... DROP IDENTITY``."""

    name: str
    if_exists: bool = False


@lazy_dataclass(frozen=True)
class StorageSetting(AlterAction):
    """An action such as ``SET STORAGE`` or ``CLUSTER ON``. The column or index must exist.

    Only the table parameters, from `storage` on, have an effect.
    """

    column: str | None = None
    index: str | None = None
    storage: StorageOption | None = None
    on_conflict: ConflictPolicy | None = None
    strict_conflicts: bool | None = None
    on_error: ErrorAction | None = None
    counters: tuple[str, ...] | None = None

    @property
    def has_effect(self) -> bool:
        """Whether it sets a table parameter."""
        return self != StorageSetting(self.column, self.index)


@lazy_dataclass(frozen=True)
class SetFiring(AlterAction):
    """``ENABLE TRIGGER`` or ``DISABLE TRIGGER``. `name` is None for USER and ALL. ALL includes foreign keys."""

    firing: Firing
    name: str | None = None
    includes_keys: bool = False


@lazy_dataclass(frozen=True)
class SetRowSecurity(AlterAction):
    """``ENABLE``, ``DISABLE``, ``FORCE`` or ``NO FORCE ROW LEVEL SECURITY``. None leaves a switch as it is."""

    is_enabled: bool | None = None
    is_forced: bool | None = None


@lazy_dataclass(frozen=True)
class SetReplicaIdentity(AlterAction):
    """``REPLICA IDENTITY``, with the fields of `ReplicaIdentity`."""

    kind: str
    index: str | None


@lazy_dataclass(frozen=True)
class AttachPartition(AlterAction):
    """``ATTACH PARTITION``, the only action of its statement."""

    name: str
    bound: Bound


@lazy_dataclass(frozen=True)
class DetachPartition(AlterAction):
    """``DETACH PARTITION``, the only action of its statement. `mode` is "concurrently", "finalize" or empty."""

    name: str
    mode: str = ""
