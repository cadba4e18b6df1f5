"""Finds the definitions that a node of level 3 cannot read or applies differently. DDL that makes one needs level 4."""

from collections.abc import Callable, Iterator
from typing import Final

from exdbsql.engine.query.binder.system import system_columns
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.schema.catalogs.declarations import find_system_relation
from exdbsql.schema.changes.privilege_changes import with_owner, without_grantees
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import structural_terms
from exdbsql.schema.model.entries.parts import ACCESS_PARTS, changed_entries, parts_of
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.objects.access import PREDEFINED_ROLES, SUPERUSER, Access, Acl
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import children, walk

_TABLE_FORMS: Final[dict[str, Callable[[Table], bool]]] = {
    "the strict_conflicts parameter of a table": lambda table: table.strict_conflicts,
    "the on_error parameter of a table": lambda table: table.on_error != "abort",
    "the counters parameter of a table": lambda table: bool(table.counters),
    "the INCLUDE of a key": lambda table: any(key.include for key in table.unique_keys),
    "a virtual generated column": lambda table: any(one.is_virtual for one in table.columns),
    "a bpchar column that keeps its padding": lambda table: any(one.keeps_padding for one in table.columns),
}
"""The test for each newer form of a table, by its name in messages."""
_PARTS: Final = {"publications": "a publication", "replica_identities": "a replica identity"}


def level_4_forms(catalog: PrivateCatalog) -> list[str]:
    """Describe each form that needs level 4 in the objects that DDL has created or changed."""
    tables = [new for _, new in changed_tables(catalog.base, catalog.dictionary) if new is not None]
    forms = [form for form, is_in in _TABLE_FORMS.items() if any(map(is_in, tables))]
    if any(source.scale is not None for table in catalog.altered.values() for source in table.mapping.sources):
        forms.append("a change to numeric in a LOCAL or DISTRIBUTED table")
    if catalog.dictionary.access.admissions:
        forms.append("a confined site")
    for part, key, _, new in changed_entries(parts_of(catalog.base), parts_of(catalog.dictionary)):
        terms = [*structural_terms(part, key, new)] if new and part in (*ACCESS_PARTS, "policies") else []
        roles = [term[1] for term in terms if term[0] == "role"] + [key] * (part == "roles")
        forms += [f"the role {name}" for name in roles if name in PREDEFINED_ROLES]
        forms += ["a privilege on a column" for term in terms if (part, term[0]) == ("objects", "column")]
        forms += [_PARTS[part]] if part in _PARTS else []
        for one in texts_of(part, new) if new else ():
            forms += _text_forms(one.text, catalog.dictionary)
    return forms + _geometry(catalog)


def _geometry(catalog: PrivateCatalog) -> list[str]:
    from exdbsql.engine.compat.inventories.gate import newer_forms  # Only a cluster in an upgrade needs it.

    (folder,) = listing("types", "point")
    names = {*map("type {}".format, folder.types), *map("function {}".format, folder.functions)}
    return [form for form in newer_forms(catalog.base, catalog.dictionary) if form in names]


def level_3_access(access: Access) -> Access:
    """The privileges of a start-up schema without those on columns and those of predefined roles, which level 3 skips."""
    predefined = list(PREDEFINED_ROLES)
    for key, acl in access.objects.items():
        owner, grants = with_owner(acl, SUPERUSER) if acl.owner in predefined else acl
        whole = frozenset(one for one in grants if not one.column)
        access = access.with_acl(key, without_grantees(Acl(owner, whole), predefined))
    roles = PREDEFINED_ROLES.updated(
        (name, replace(role, member_of={of: admin for of, admin in role.member_of.items() if of not in predefined}))
        for name, role in access.roles.items()
        if name not in predefined
    )
    defaults = PersistentMap(
        (scope, frozenset(one for one in grants if one.grantee not in predefined))
        for scope, grants in access.defaults.items()
        if scope.role not in predefined
    )
    return replace(access, roles=roles, defaults=defaults)


def _text_forms(text: str, dictionary: Dictionary) -> Iterator[str]:
    for node in (node for _, tree in trees(text) for node in walk(tree)):
        if isinstance(node, nodes.Call) and node.overload:
            yield f"an overload that would take over a stored call of {bare_name(node.name)}"
        elif isinstance(node, nodes.Operation) and node.overload:
            yield f"an overload that would take over a stored use of the operator {node.op}"
        elif isinstance(node, nodes.Call) and node.name.startswith(("pg_get_publication_tables", "pg_ls_")):
            if node.name not in dictionary.routines:
                yield f"the function {node.name}"
        elif isinstance(node, nodes.SortKey) and (node.using or node.schema):
            yield f"ORDER BY ... USING {node.using or 'OPERATOR(...)'}"
        elif isinstance(node, nodes.Operation) and node.op in ("*<", "*<=", "*>", "*>="):
            if node.op not in map(bare_name, dictionary.routines):
                yield f"the operator {node.op}"
        elif isinstance(node, nodes.ColumnRef) and node.parts[-1] in system_columns.NAMES:
            if _is_of_catalog(text, node, dictionary):
                yield f"the column {node.parts[-1]} of a catalog"
        elif isinstance(node, nodes.Statement | nodes.Join):
            names = list(_table_names(node))
            if len(set(names)) < len(names):
                yield "a definition that joins two relations of one name without an alias"


def _is_of_catalog(text: str, column: nodes.ColumnRef, dictionary: Dictionary) -> bool:
    """Whether a column may belong to a catalog of the text, and no table or system view there declares it."""
    has_catalog = False
    for table in (one for _, tree in trees(text) for one in walk(tree) if isinstance(one, nodes.TableRef)):
        name = bare_name(table.parts[-1])
        if column.parts[-2:-1] in ((), (table.alias.name if table.alias else name,)):
            own, system = dictionary.tables.get(table.parts[-1]), find_system_relation("pg_catalog", name)
            if any(
                one.name == column.parts[-1] for one in (own.columns if own else system.attributes if system else ())
            ):
                return False
            has_catalog |= system is not None and system.kind == "table"
    return has_catalog


def _table_names(node: nodes.Node) -> Iterator[str]:
    """The names that the tables of a statement or a join bring into its scope."""
    for item in children(node):
        if isinstance(item, nodes.TableRef) and item.alias is None:
            yield bare_name(item.parts[-1])
        elif isinstance(item, nodes.Join) and item.alias is None:
            yield from _table_names(item)
