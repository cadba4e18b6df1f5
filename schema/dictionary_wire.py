"""A whole dictionary as data for the codec, in snapshots, backups and answers to clients."""

from collections.abc import Mapping
from typing import Any, Final

from exdbsql.schema.errors import ProgrammingError, ProtocolError
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA
from exdbsql.schema.model.dictionary import CODE_PARTS, RESERVED_SCHEMAS, Dictionary
from exdbsql.schema.model.entries.entry_wire import part_from_wire, part_to_wire, value_from_wire, value_to_wire
from exdbsql.schema.model.entries.layouts import NO_LAYOUTS, layouts_from_wire, layouts_to_wire
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.entries.parts import Entry
from exdbsql.schema.model.objects.access import INITIAL_ACCESS, access_from_wire, access_to_wire
from exdbsql.schema.model.objects.conflict_policy import NEWEST_COLUMN_WINS, NEWEST_WINS
from exdbsql.schema.model.objects.table import (
    CommentKey,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import EMPTY_MAP, PersistentMap
from exdbsql.schema.types.sql_types import SqlType

_FORMER_ALIASES: Final = frozenset({"postgres"})
"""The aliases of data that lists none."""


def dictionary_to_wire(dictionary: Dictionary) -> dict[str, Any]:
    """The dictionary, ids and version included, as lists and dicts that the codec packs."""
    references = [[*entry, list(map(list, named))] for entry, named in sorted(dictionary.references.terms.items())]
    listed = sorted(dictionary.databases.items())
    databases = {name: dict(values) for name, values in listed if values or name not in RESERVED_DATABASES}
    column_ids = [[one, dict(ids)] for one, ids in sorted(dictionary.shared_column_ids.items())]
    packed = {
        **_definitions_to_wire(dictionary),
        **({"references": references} if references else {}),
        **({"databases": databases} if databases != {"": {}} else {}),
        **({"aliases": sorted(dictionary.aliases)} if dictionary.aliases != _FORMER_ALIASES else {}),
        **({"access": access_to_wire(dictionary.access)} if dictionary.access != INITIAL_ACCESS else {}),
        **({} if dictionary.layouts.since is None else {"layouts": layouts_to_wire(dictionary.layouts)}),
        **({"column_ids": column_ids} if column_ids else {}),
        **({} if dictionary.withheld is None else {"withheld": sorted(dictionary.withheld)}),
    }
    # A server that lacks an optional part must fail to read it. Otherwise it would serve tables without their policies.
    is_extended = any(part.is_definition and name in packed for name, part in OPTIONAL_PARTS.items())
    return {"extended": packed} if is_extended else packed


def dictionary_for_client(dictionary: Dictionary) -> dict[str, Any]:
    """The definitions that any client may see. They lack the roles, with their password verifiers, and all settings."""
    parts = "common_settings", "database_flags", "database_ctypes", "database_homes"
    hidden: dict[str, Any] = dict.fromkeys(parts, EMPTY_MAP)
    databases = sorted(dictionary.databases.keys() - RESERVED_DATABASES.keys())
    return {**_definitions_to_wire(replace(dictionary, **hidden)), "databases": {name: {} for name in databases}}


def _definitions_to_wire(dictionary: Dictionary) -> dict[str, Any]:
    code = {part: sorted(getattr(dictionary, part).items()) for part in CODE_PARTS}
    extensions = sorted(map(list, dictionary.extensions.values()))
    # The stored form lists this field and the policy "newest_column" apart from the tables.
    unenforced = {
        name: replace(t, enforces_references=True) for name, t in dictionary.tables.items() if not t.enforces_references
    }
    named = {part: getattr(dictionary, part) for part in ("types", "tables", "indexes", "sequences", "views")}
    tables = dictionary.tables.updated(unenforced)
    merging = {name: replace(t, on_conflict=NEWEST_WINS) for name, t in tables.items() if t.merges_columns}
    named["tables"] = tables.updated(merging)
    schemas = dictionary.schemas - RESERVED_SCHEMAS
    dropped = sorted((RESERVED_SCHEMAS - dictionary.schemas) | (RESERVED_DATABASES.keys() - set(dictionary.databases)))
    return {
        **({"unenforced": sorted(unenforced)} if unenforced else {}),
        **({"merging_columns": sorted(merging)} if merging else {}),
        **{part: [value_to_wire(part, group) for _, group in groups] for part, groups in code.items() if groups},
        **({"extensions": extensions} if extensions else {}),
        **{part: part_to_wire(part, entries) for part in OPTIONAL_PARTS if (entries := getattr(dictionary, part))},
        **({"schemas": sorted(schemas)} if schemas != {PUBLIC_SCHEMA} else {}),
        **({"dropped": dropped} if dropped else {}),
        "version": dictionary.version,
        "next_table_id": dictionary.next_table_id,
        **{part: [value_to_wire(part, one) for _, one in sorted(entries.items())] for part, entries in named.items()},
        "comments": sorted([key.kind, key.name, key.part, text] for key, text in dictionary.comments.items()),
    }


def dictionary_from_wire(new: type[Dictionary], packed: Any) -> Dictionary:
    """The dictionary that `dictionary_to_wire` gave; ProtocolError where `packed` is none."""
    try:
        packed = packed.get("extended", packed)
        # A server of 0.5.0 sends these keys and those with "declared_". Data of 0.2.0 and 0.3.0 has the latter too.
        packed = {**packed, **packed.get("newer", {}), **packed.get("newest", {}), **packed.get("latest", {})}
        types = _by_name("types", packed.get("declared_types", packed["types"]))
        tables = _by_name("tables", packed.get("declared_tables", packed["tables"]), types)
        merging = tables.keys() & set(packed.get("merging_columns", ()))
        tables = tables.updated({name: replace(tables[name], on_conflict=NEWEST_COLUMN_WINS) for name in merging})
        unenforced = tables.keys() & set(packed.get("unenforced", ()))
        routines, triggers = (
            [value_from_wire(part, one, types) for one in packed.get(part, ())] for part in CODE_PARTS
        )
        optional: dict[str, Any] = {part: part_from_wire(part, packed.get(part, ())) for part in OPTIONAL_PARTS}
        dropped = set(packed.get("dropped", ()))
        databases: dict[str, Any] = {name: {} for name in ("", *RESERVED_DATABASES) if name not in dropped}
        made = new(
            **optional,
            extensions=_by_name("extensions", packed.get("extensions", ())),
            routines=PersistentMap({group[0].name: group for group in routines}),
            triggers=PersistentMap({group[0].relation: group for group in triggers}),
            tables=tables.updated({name: replace(tables[name], enforces_references=False) for name in unenforced}),
            indexes=_by_name("indexes", packed.get("declared_indexes", packed["indexes"])),
            layouts=layouts_from_wire(packed["layouts"]) if "layouts" in packed else NO_LAYOUTS,
            shared_column_ids=PersistentMap({int(one): dict(ids) for one, ids in packed.get("column_ids", ())}),
            withheld=frozenset(map(int, packed["withheld"])) if "withheld" in packed else None,
            version=int(packed["version"]),
            next_table_id=int(packed["next_table_id"]),
            types=types,
            sequences=_by_name("sequences", packed["sequences"]),
            views=_by_name("views", packed["views"]),
            comments=PersistentMap({CommentKey(*map(str, key)): str(text) for *key, text in packed["comments"]}),
            access=access_from_wire(packed["access"]) if "access" in packed else INITIAL_ACCESS,
            schemas=frozenset(map(str, packed.get("schemas", (PUBLIC_SCHEMA,)))) | (RESERVED_SCHEMAS - dropped),
            databases=PersistentMap(databases | {n: dict(of) for n, of in dict(packed.get("databases", ())).items()}),
            aliases=frozenset(map(str, packed.get("aliases", _FORMER_ALIASES))),
        )
        return _with_references(made, packed["references"]) if "references" in packed else made
    except (AttributeError, LookupError, TypeError, ValueError, ProgrammingError) as problem:
        raise ProtocolError(f"malformed dictionary data: {problem}") from problem


def _by_name(part: str, packed: Any, types: Mapping[str, SqlType] = EMPTY_MAP) -> PersistentMap[str, Any]:
    values = (value_from_wire(part, one, types) for one in packed)
    return PersistentMap({one.name: one for one in values})


def _with_references(dictionary: Dictionary, packed: Any) -> Dictionary:
    """The dictionary with its stored references, so that no node has to parse its definitions to apply a delta."""
    parts = ("types", "tables", "indexes", "views", *CODE_PARTS, *OPTIONAL_PARTS)
    references: dict[Entry, tuple[Term, ...]] = {(part, key): () for part in parts for key in getattr(dictionary, part)}
    return dictionary.indexed(references | {(part, key): tuple(map(tuple, terms)) for part, key, terms in packed})
