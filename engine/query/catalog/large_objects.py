"""The rows that large objects have in the catalogs."""

from collections.abc import Iterable

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.roles import acl_items
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.txn.system.large_objects import LargeObjects
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.objects.large_objects import LargeObject


def _listed(source: CatalogSource, txn: Transaction | None) -> Iterable[LargeObject]:
    if txn is None:
        return ()
    objects = LargeObjects(txn)
    return filter(None, [objects.find(source.key)]) if isinstance(source.key, int) else objects


def pg_largeobject_metadata(source: CatalogSource, txn: Transaction) -> Rows:
    """The rows of ``pg_largeobject_metadata``."""
    for one in _listed(source, txn):
        owner = source.access.roles[one.acl(source.access).owner]
        yield one.oid, owner.id, acl_items(one.listed_in(source.access), one.key) if one.grants else None


def pg_largeobject(source: CatalogSource, txn: Transaction) -> Rows:
    """The rows of ``pg_largeobject``."""
    return (page for one in _listed(source, txn) for page in LargeObjects(txn).pages(one.oid))


def pg_description(source: CatalogSource, txn: Transaction) -> Rows:
    """The comments."""
    return ((one.oid, oids.CATALOGS["pg_largeobject"], 0, one.comment) for one in _listed(source, txn) if one.comment)
