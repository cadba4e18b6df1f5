"""Decides which REPLICATED tables a confined site is *given*. The others are *withheld*: it has only their definitions.

The site's dictionary lists the withheld tables by ID. The list therefore stays with its data through a backup, a restore
or a forced recovery, whatever is granted there.
"""

from collections.abc import Hashable, Iterable

from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import PREDEFINED_ROLES, Acl, ObjectKey, database_key, denied, schema_key
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECTS
from exdbsql.schema.model.objects.table import REPLICATED, Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.row_security import has_row_privilege


def replicated_tables(dictionary: Dictionary) -> list[Table]:
    """The tables that can be withheld, including materialized views."""
    return [table for table in dictionary.tables.values() if table.kind is REPLICATED]


def given_tables(dictionary: Dictionary, sites: Iterable[Admission]) -> dict[int, frozenset[int]]:
    """The IDs of the given tables, by site.

    A hub may have thousands of sites and tables. The rights are therefore checked once for all tables with equal lists
    of privileges, and once for all sites that are equal in the roles on those lists.
    """
    groups: dict[Hashable, _Group] = {}
    for table in replicated_tables(dictionary):
        line = table, *ancestors_of(dictionary, table)
        securities = filter(None, (dictionary.policies.get(one.name) for one in line))
        if not (any(one.is_enabled for one in securities) or is_withheld(dictionary, table)):
            keys = [key for one in line for key in (ObjectKey("table", one.name), schema_key(one.name))]
            lists = tuple(map(dictionary.access.acl, (*keys, database_key(table.name))))
            columns = table.column_names if any(grant.column for acl in lists for grant in acl.grants) else ()
            if (group := groups.get((lists, columns))) is None:
                group = groups[lists, columns] = _Group(dictionary, table, lists)
            group.ids.append(table.id)
    given, unions = {}, dict[tuple[_Group, ...], frozenset[int]]()
    for site in sites:
        held = frozenset(dictionary.access.memberships(site.role, inherited=True))
        readable = tuple(group for group in groups.values() if held and group.is_given(site.role, held))
        if readable not in unions:
            unions[readable] = frozenset(one for group in readable for one in group.ids)
        given[site.node_id] = unions[readable]
    return given


class _Group:
    """Tables that the same roles may read."""

    def __init__(self, dictionary: Dictionary, first: Table, lists: Iterable[Acl]) -> None:
        self.ids: list[int] = []
        self._dictionary, self._first = dictionary, first
        self._named = {one for acl in lists for one in (acl.owner, *(grant.grantee for grant in acl.grants))}
        self._named.update(PREDEFINED_ROLES)
        self._answers: dict[frozenset[str], bool] = {}

    def is_given(self, role: str, held: frozenset[str]) -> bool:
        """`held` has the roles whose privileges `role` inherits."""
        if (named := held & self._named) not in self._answers:
            dictionary, table = self._dictionary, self._first
            may_connect = dictionary.access.allows(role, database_key(table.name), "CONNECT")
            self._answers[named] = may_connect and has_row_privilege(
                dictionary, table, role, "SELECT", *table.column_names
            )
        return self._answers[named]


def is_withheld(dictionary: Dictionary, table: Table) -> bool:
    """Whether this database lacks the rows of a table."""
    return dictionary.withheld is not None and table.id in dictionary.withheld


def require_rows(dictionary: Dictionary, tables: Iterable[Table]) -> None:
    """Raise 42501 if a table is withheld. `LARGE_OBJECTS` stands for all large objects."""
    for table in tables:
        if not is_withheld(dictionary, table):
            continue
        if table is LARGE_OBJECTS:
            error = denied("large objects are withheld from confined sites")
            error.hint = "Use them on the hub. To dump a site, give pg_dump the option --no-blobs."
        else:
            error = denied(f'the rows of table "{bare_name(table.name)}" are withheld from this confined site')
            error.detail = "A site gets a REPLICATED table only if its role may read all of it, without row security."
            error.hint = "Grant the site's role SELECT on the hub, and the rows follow."
        raise error
