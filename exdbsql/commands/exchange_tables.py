"""Resolves the tables of SCATTER, GATHER and EVICT, checks the privileges, and prepares their conditions."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from exdbsql.commands.context import CommandSession
from exdbsql.common.interface import Where
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.query.filters.constants import folded
from exdbsql.engine.query.filters.predicates import local_predicate, row_filter
from exdbsql.engine.query.filters.stored_text import to_stored
from exdbsql.schema import sqlstate as states
from exdbsql.schema.distribution.shipment import RowChoice
from exdbsql.schema.errors import ConflictError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import ObjectKey, denied
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, subtree_of
from exdbsql.schema.model.row_security import has_row_privilege, require_unrestricted


class ExchangeTables:
    """The tables of one call, as they were defined at its start.

    Attributes:
        names: their stored names. The leaves stand for a partitioned table.
    """

    def __init__(self, session: CommandSession, tables: Sequence[str] | None, where: Where) -> None:
        self._session = session
        self._dictionary = dictionary = session.engine.dictionary
        self._site = dictionary.access.admissions.get(node_of(session.engine.origin))
        self._visible = Names(dictionary, session.names.path)
        self._named: set[str] | None = None  # set by `cascade`
        self._partitioned: list[str] = []
        if tables is None:
            own = sorted(filter(self._visible.in_database, dictionary.tables), key=lambda n: dictionary.tables[n].id)
            self.names = self._leaves([t for t in map(dictionary.table, own) if t.kind is TableKind.DISTRIBUTED])
        else:
            self.names = [name for table in tables for name in self._stored_names(table)]
        self._where = dict.fromkeys(self.names, where) if isinstance(where, str) else {}
        if where is not None and not isinstance(where, str):
            for table, condition in where.items():
                for name in self._stored_names(table):
                    self._add_condition(table, name, condition)

    def _stored_names(self, table: str) -> list[str]:
        name = self._visible.loosely(table, table.split(".", 1))
        tree = subtree_of(self._dictionary, self._dictionary.tables[name]) if name in self._dictionary.tables else ()
        return self._leaves(tree) or [name]

    def _leaves(self, tables: Sequence[Table]) -> list[str]:
        """The names of the tables that store rows. It records the others, whose policies count too."""
        self._partitioned += [one.name for one in tables if one.partition_key]
        return [one.name for one in tables if not one.partition_key]

    def _add_condition(self, table: str, name: str, condition: str) -> None:
        if name not in self.names:
            message = f'there is a condition for "{table}", which is not among the tables'
            raise ProgrammingError(message, sqlstate=states.UNDEFINED_TABLE)
        if name in self._where or self.names.count(name) > 1:
            message = f'conflicting or redundant WHERE clauses for table "{table}"'
            raise ProgrammingError(message, sqlstate=states.DUPLICATE_OBJECT)
        self._where[name] = condition

    def cascade(self) -> None:
        """Add the tables that reference the named ones, directly or not."""
        engine, self._named = self._session.engine, set(self.names)
        for name in self.names:  # It grows meanwhile.
            for reference in engine.links.incoming.get(engine.table(name), ()):
                if (child := reference.child.name) not in self.names:
                    self.names.append(child)

    def require(self, *privileges: str) -> None:
        """Raise 42501 unless the role has all these privileges, and SELECT on each table with a condition.

        Exchanges cannot apply its policies, so the role must also bypass them. A confined site's own role is exempt there,
        because the hub applies its rights.
        """
        self._require_on(self.names, self._partitioned, privileges)

    def forbidden(self, *privileges: str) -> set[str]:
        """Return the tables for which `require` would fail."""
        found = set()
        for name in self.names:
            parents = [one.name for one in ancestors_of(self._dictionary, self._dictionary.table(name))]
            try:
                self._require_on([name], parents, privileges)
            except ProgrammingError:
                found.add(name)
        return found

    def _require_on(self, names: Sequence[str], parents: Sequence[str], privileges: Sequence[str]) -> None:
        access, user = self._dictionary.access, self._session.settings.current_user
        if self._site and not access.is_superuser(user) and access.is_member(user, self._site.role, inherited=True):
            return
        if self._dictionary.access.is_superuser(self._session.settings.current_user):
            self._session.require_superuser("exchange rows")  # fails if the session's role was dropped
            return
        for name in names:
            for privilege in (*privileges, "SELECT") if name in self._where else privileges:
                self._session.require_privilege(self._dictionary.table(name), privilege)
        for name in (*parents, *names):
            require_unrestricted(self._dictionary, name, self._session.settings.current_user, "exchanging rows")

    def require_owner(self) -> None:
        """Raise 42501 unless the role owns all tables."""
        for name in self.names:
            key = ObjectKey("table", self._dictionary.table(name).name)
            self._dictionary.access.require_owner(self._session.settings.current_user, key)

    def require_deliverable(self) -> None:
        """On a confined site, raise 42501 for a table of which the hub would send nothing."""
        for name in self.names:
            if self._site and not has_row_privilege(
                self._dictionary, self._dictionary.table(name), self._site.role, "SELECT"
            ):
                error = denied(f"permission denied for table {bare_name(name)}")
                error.detail = f'The site\'s role "{self._site.role}" lacks SELECT.'
                raise error

    def require_evictable(self) -> None:
        """Raise 0A000 for a table with counters. The insert of an evicted key would add to the evicted row."""
        for name in self.names:
            if self._dictionary.table(name).counters:
                raise NotSupportedError(
                    f"cannot evict rows of table {bare_name(name)}, because it has counters",
                    hint="Evict the other tables without CASCADE.",
                )

    def filters(self) -> dict[str, str]:
        """Return the stored text of each condition."""
        texts = {}
        for name in self._where:
            table = self._dictionary.table(name)
            texts[name] = to_stored(self._folded(name), table, self._dictionary)
            row_filter(texts[name], table, self._dictionary)  # reports errors before another node is involved
        return texts

    def predicates(self) -> dict[str, Callable[[Row], bool] | None]:
        """Return the compiled condition of each table, or None if it has none."""
        dictionary, style = self._dictionary, self._session.settings.date_style()
        found = {
            name: local_predicate(self._folded(name), dictionary.table(name), dictionary, style) for name in self._where
        }
        if self._named is not None:
            found = {name: replace(RowChoice.of(found.get(name)), cascades=True) for name in self._named}
            return {name: found.get(name, RowChoice(None)) for name in self.names}
        return {name: found.get(name) for name in self.names}

    def check_unchanged(self) -> None:
        """Raise a retryable error if DDL has outdated the result of `predicates`."""
        for name in self.names:
            if self._session.engine.dictionary.tables.get(name) != self._dictionary.tables.get(name):
                raise ConflictError(f"table {name} was altered during the statement")

    def _folded(self, name: str) -> str:
        table, style = self._dictionary.table(name), self._session.settings.date_style()
        return style.run(folded, self._where[name], table, self._visible, self._evaluate)

    def _evaluate(self, expressions: list[str]) -> Sequence[Any]:
        rows = self._session.run(f"SELECT {', '.join(expressions)}")[1]
        assert rows is not None
        return rows[0]
