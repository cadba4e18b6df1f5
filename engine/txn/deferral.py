"""The SET CONSTRAINTS state of a transaction.

Foreign key, UNIQUE, PRIMARY KEY and EXCLUDE constraints and constraint triggers may be deferrable. Deferred checks run
at commit, so committed data never violates a constraint.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import Reference
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ForeignKey, Table, UniqueKey
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.sqlstate import UNDEFINED_OBJECT, WRONG_OBJECT_TYPE

if TYPE_CHECKING:
    from exdbsql.engine.txn.altering.catalogs import CatalogWithForeignKeys

type Deferrable = ForeignKey | UniqueKey


class Deferral:
    """An immutable record of which constraints a transaction defers.

    `unvalidated` has the IDs of the tables to which it has added a NOT VALID foreign key, which accepts earlier orphans.
    """

    __slots__ = ("_said", "unvalidated")

    def __init__(self, said: Mapping[str | None, bool], unvalidated: frozenset[int] = frozenset()) -> None:
        self._said, self.unvalidated = said, unvalidated

    def is_deferred(self, key: Deferrable) -> bool:
        """Whether a constraint is not checked before the commit."""
        if not key.deferrable:
            return False
        said = self._said.get(key.name)
        return self._said.get(None, key.initially_deferred) if said is None else said

    def defers(self, trigger: Trigger) -> bool:
        """Whether the events of a trigger wait for the commit."""
        said = self._said.get(trigger.constraint_name, self._said.get(None, trigger.is_initially_deferred))
        return trigger.is_deferrable and said

    def deferred_of(self, store: StoredTable) -> frozenset[str]:
        """Return the deferred unique keys of a table."""
        return frozenset(key.name for key in store.deferrable_keys if self.is_deferred(key))

    def after(self, names: Sequence[str] | None, *, deferred: bool) -> Deferral:
        """Return the state after SET CONSTRAINTS. None names all deferrable constraints."""
        if names is None:
            return Deferral({None: deferred}, self.unvalidated)
        return Deferral({**self._said, **dict.fromkeys(names, deferred)}, self.unvalidated)

    def renamed(self, names: Mapping[str, str]) -> Deferral:
        """Return the state after constraints have got new names. A former name stays, as other tables may use it."""
        said = {name: is_deferred for name, is_deferred in self._said.items() if name not in names.values()}
        said.update({new: self._said[old] for old, new in names.items() if old in self._said})
        return Deferral(said, self.unvalidated)

    def after_change(self, old: Table, new: Table) -> Deferral:
        """Return the state after one action of DDL on a table."""
        before, after = (sum(not key.is_valid for key in table.foreign_keys) for table in (old, new))
        return Deferral(self._said, self.unvalidated | {new.id}) if after > before else self


AS_DEFINED: Final = Deferral({})
"""Where SET CONSTRAINTS has said nothing: all transactions begin with this one."""


def deferrable_constraints(dictionary: Dictionary, table: Table) -> list[Deferrable]:
    """Return the deferrable keys, exclusion constraints and foreign keys of a table."""
    exclusions = (index.as_key() for index in dictionary.indexes_of(table.name) if index.exclusion)
    keys: list[Deferrable] = [*table.uniques, *exclusions, *table.foreign_keys]
    return [key for key in keys if key.deferrable]


def named_constraints(
    definitions: CatalogWithForeignKeys, names: Sequence[str] | None, *, deferred: bool
) -> tuple[list[Reference], list[tuple[StoredTable, UniqueKey]]]:
    """The foreign keys and unique keys of these names; None includes all deferrable ones.

    Raises:
        ProgrammingError: 42704, there is no such constraint; 42809, it is to be `deferred` but is not deferrable.
    """
    stores = definitions.tables.values()
    references = [one for found in definitions.links.outgoing.values() for one in found]
    keys = [(store, key) for store in stores for key in store.definition.unique_keys]
    keys += [(store, index.key) for store in stores for index in store.exclusions]
    if names is None:
        return references, [(store, key) for store, key in keys if key.deferrable]
    for name in names:
        found: list[Deferrable] = [one.key for one in references if one.key.name == name]
        found += [key for _, key in keys if key.name == name]
        triggers = (one for listed in definitions.dictionary.triggers.values() for one in listed if one.is_constraint)
        deferrable = [key.deferrable for key in found] + [
            one.is_deferrable for one in triggers if one.constraint_name == name
        ]
        deferrable = deferrable or [False for store in stores for one in store.definition.checks if one.name == name]
        if not deferrable:
            raise ProgrammingError(f'constraint "{name}" does not exist', sqlstate=UNDEFINED_OBJECT)
        if deferred and not all(deferrable):
            raise ProgrammingError(f'constraint "{name}" is not deferrable', sqlstate=WRONG_OBJECT_TYPE)
    wanted = set(names)
    return (
        [one for one in references if one.key.name in wanted],
        [(store, key) for store, key in keys if key.name in wanted],
    )
