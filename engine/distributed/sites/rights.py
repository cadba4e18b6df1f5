"""What the role of a confined site may do with the rows of a table."""

import logging
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from exdbsql.engine.distributed.resolution import Version
from exdbsql.engine.distributed.sites.wrong_clock import RefusedTimes
from exdbsql.engine.mvcc.base.expression_errors import with_known_errors
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.origins import is_resolution, node_of
from exdbsql.engine.mvcc.tables.catalog import definitions_in_force
from exdbsql.engine.mvcc.tables.definition_compiler import RoleFilter, compiler
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import SearchPath
from exdbsql.schema.model.objects.access import denied
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.row_security import has_row_privilege, updatable_columns

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

log = logging.getLogger("exdbsql.cluster")


def is_row_error(error: Error) -> bool:
    """Whether the values of a row can cause an error, unlike a conflict, a missing feature or a fault of this node."""
    return not error.sqlstate.startswith(("0A", "40", "53", "57", "58", "XX"))


class Right:
    """The grant and the policies for one role, table and command.

    Attributes:
        columns: the positions of the columns that the role may update, if the policy "newest_column" limits it to some.
        id: differs for each compilation.
        inputs: the tables that the policies read.
        reads_as_role: whether they see the rows of their inputs that the role can select, and no others.
        is_by_key: whether a key decides for all versions of its row.
    """

    columns = frozenset[int]()

    def __init__(self, database: EngineState, table: Table, role: str, command: str, is_new: bool) -> None:
        catalog = definitions_in_force(database)
        self._name, self._is_new, self.id = bare_name(table.name), is_new, os.urandom(8)
        self._role, self._command, self._has_failed = role, command, False
        self.is_granted = has_row_privilege(catalog.dictionary, table, role, command)
        if command == "UPDATE" and table.merges_columns and not self.is_granted:
            self.columns = updatable_columns(catalog.dictionary, table, role)
            self.is_granted = bool(self.columns)
        self._filter = RoleFilter(lambda _, rows: ())
        if self.is_granted:
            path = SearchPath(split_name(table.name)[0], user=role)
            self._filter = compiler().role_filter(table, catalog, path, command, is_new)
        self.inputs = list(map(catalog.table, self._filter.tables))
        self.is_by_key = self._filter.is_by_key
        self.reads_clock, self.reads_as_role = self._filter.reads_clock, not self._filter.reads_views
        self.is_constant = not (self.inputs or self.reads_clock)
        self._planned_for = self._sizes()

    def _sizes(self) -> list[object]:
        return [(store.is_obsolete, store.is_on_disk, store.count().bit_length() // 2) for store in self.inputs]

    @property
    def is_outdated(self) -> bool:
        """Whether the inputs need another plan."""
        return self._sizes() != self._planned_for

    def version(self) -> bytes:
        """A value that changes whenever the result for an unchanged row may."""
        if self._filter.reads_clock:
            return os.urandom(8)
        return self.id + repr([store.changed_at for store in self.inputs]).encode()

    def allows(self, view: Transaction, rows: Sequence[Row]) -> list[bool | None]:
        """Test each row. None means that a policy fails. Only the log gets that error, which can quote hidden values."""
        try:
            passing = set(with_known_errors("a policy", partial(self._filter.passing, view))(rows)) if rows else ()
        except Error as error:
            if not is_row_error(error):
                raise
            if not self._has_failed:
                self._has_failed = True
                log.warning(
                    'a policy of table %s fails for the role "%s" of a site: %r', self._name, self._role, error.message
                )
            half = len(rows) // 2
            return self.allows(view, rows[:half]) + self.allows(view, rows[half:]) if half else [None]
        return [True] * len(rows) if len(passing) == len(rows) else list(map(passing.__contains__, range(len(rows))))

    def refusal(self, column: str | None = None) -> Error:
        """The error for a row that is not allowed, or for one of its columns."""
        if column or not self.is_granted:
            error = denied(f"permission denied for table {self._name}")
        else:
            row = "new" if self._is_new else "target"
            error = denied(f'{row} row violates row-level security policy for table "{self._name}"')
        what = f'the column "{column}"' if column else "this row"
        error.detail = f'The site\'s role "{self._role}" may not {self._command} {what}.'
        return error


class SiteRights:
    """Compiles and caches the rights of all sites. Except for `admission` and `view`, it needs the commit lock.

    Attributes:
        clocks: the times that this voter has refused.
    """

    def __init__(self, database: EngineState) -> None:
        self.clocks = RefusedTimes()
        self._database = database
        self._dictionary: Dictionary | None = None
        self._rights: dict[tuple[int, str, str, bool], Right] = {}

    def admission(self, node_id: int) -> Admission | None:
        """The admission of a node, or None if it is trusted."""
        return self._database.dictionary.access.admissions.get(node_id)

    def of(self, site: Admission, store: StoredTable, command: str, *, is_new: bool = False) -> Right:
        """The right to existing rows, or to new ones. Raises an Error if a policy cannot be used."""
        if self._dictionary is not self._database.dictionary:
            self._dictionary, self._rights = self._database.dictionary, {}
        key = store.definition.id, site.role, command, is_new
        if (right := self._rights.get(key)) is None or right.is_outdated:
            right = self._rights[key] = Right(self._database, store.definition, site.role, command, is_new)
        return right

    def may_replace(self, site: Admission, store: StoredTable) -> bool:
        """Whether the site's role may update or delete any rows."""
        for command in ("UPDATE", "DELETE"):
            with suppress(NotSupportedError, ProgrammingError):  # An unusable policy allows no change.
                if self.of(site, store, command).is_granted:
                    return True
        return False

    def may_clear_totals(self, store: StoredTable, node_id: int) -> bool:
        """Whether the hub lets a node clear the counter totals of other nodes, as `Submission` decides there."""
        site = self.admission(node_id)
        return (
            not site
            or site.relays
            or has_row_privilege(self._database.dictionary, store.definition, site.role, "DELETE")
        )

    @contextmanager
    def view(self, site: Admission) -> Iterator[Transaction]:
        """A transaction of the site's role, which never commits."""
        transaction = self._database.begin()
        values = transaction.given_values = SessionValues()
        values.current_user = values.session_user = site.role
        try:
            yield transaction
        finally:
            transaction.rollback()

    def forbids(self, store: StoredTable, keep: str | None, version: Version, other: Version) -> bool:
        """Whether `version` must lose against a concurrent row, which its voter lacked and could not test.

        That holds for the change of a site that may not change that row. Unless the user chooses a side to `keep`, it
        also holds for a tombstone that may stem from discarding a site's insert. A site protects only its own rows.
        """
        here = node_of(self._database.origin)
        if other.row is None or (self.admission(here) and (version.row or node_of(other.dot[0]) != here)):
            return False
        if (site := self.admission(node_of(version.dot[0]))) is None:
            discards = self._database.dictionary.access.admissions and store.definition.on_error == "quarantine"
            return bool(discards) and keep is None and version.row is None and is_resolution(version.dot)
        try:
            right = self.of(site, store, "DELETE" if version.row is None else "UPDATE")
        except NotSupportedError, ProgrammingError:  # An unusable policy must not stop the voters' exchanges.
            return True
        with self.view(site) as view:
            return bool(right.columns) or not right.allows(view, [other.row])[0]
