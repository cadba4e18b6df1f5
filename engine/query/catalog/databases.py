"""The catalog of databases."""

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.engine.query.functions.coordination_functions import frozen_id
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.types.collations import DEFAULT_CTYPE


def pg_database(source: CatalogSource) -> Rows:
    """The databases, and the aliases of the default one: programs look for a name here before they create it.

    An alias has no data of its own. Its `datallowconn` is false, so that tools visit each database once.
    """
    common = row(encoding=6, datlocprovider="c", datconnlimit=-1, datcollate="C", datctype=DEFAULT_CTYPE)
    common |= row(dattablespace=oids.TABLESPACE, datfrozenxid=frozen_id, datminmxid=1)
    for name in source.dictionary.database_names():
        key, flags = ObjectKey("database", name), source.dictionary.flags_of(name)
        yield common | row(
            oid=source.oid_of.database(name),
            datname=source.database_name(name),
            datdba=roles.owner_id(source.access, key),
            datctype=source.dictionary.ctype_of(name),
            datistemplate=flags.is_template,
            datallowconn=flags.allow_connections,
            datacl=roles.acl_items(source.access, key),
        )
    for name in sorted(source.dictionary.aliases):
        if name != source.database_name(""):
            yield common | row(oid=RESERVED_DATABASES[name], datname=name, datdba=oids.OWNER)
