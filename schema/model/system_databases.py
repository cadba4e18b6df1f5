"""The databases ``postgres``, ``template0`` and ``template1``, with which every dictionary begins.

1. Stored forms and canonical DDL omit them while they are as they began. The data of any release therefore has them,
   and the digest of a start-up schema does not depend on them.
2. A node without them lacks their entries, so a change to one needs all members to have them.
3. A name in `Dictionary.aliases` stands for the default database, and hides the unchanged database of that name. Data
   from before their introduction has the alias ``postgres``, under which applications have created their tables. A
   default database with a reserved name has that alias too. No alias is ever removed.
"""

from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES
from exdbsql.schema.structures.copies import replace


def is_initial(dictionary: Dictionary, name: str) -> bool:
    """Whether a name is that of a system database whose definitions, options and privileges are as they began."""
    if name not in RESERVED_DATABASES or dictionary.databases.get(name) != {}:
        return False
    schemas = [stored_schema(name, one) for one in (PUBLIC_SCHEMA, "pg_catalog", "")]
    return dictionary.dependents(("database", name), *(("schema", one) for one in schemas)) == {("schemas", schemas[0])}


def with_alias(dictionary: Dictionary, name: str) -> Dictionary:
    """The dictionary in which a reserved name stands for the default database, unless its own database is in use."""
    if name in dictionary.aliases or not is_initial(dictionary, name):
        return dictionary
    return replace(dictionary, aliases=dictionary.aliases | {name})
