"""The formats of wal2json: 1 has a JSON object for each transaction, and 2 has one for each change."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.catalog.oids import type_modifier
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.catalog.types import format_type, type_row
from exdbsql.extensions.pg_lsn.types import Lsn
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.published import is_publishable, replica_identity
from exdbsql.schema.types.column_decoding import EPOCH_UTC
from exdbsql.schema.types.sql_types import TIMESTAMPTZ
from exdbsql.session.session import Session
from exdbsql.streaming.changes import Change, Constraints
from exdbsql.streaming.plugin import Header, Options, Plugin, text_of

_INCLUDED: Final = ("schemas", "types", "typmod", "transaction")
_OMITTED: Final = ("xids", "timestamp", "lsn", "pk", "type-oids", "not-null", "column-positions", "domain-data-type")
_OPTION_OF: Final = {
    "schema": "schemas", "type": "types", "xid": "xids", "timestamp": "timestamp", "lsn": "lsn", "nextlsn": "lsn",
    "typeoid": "type-oids", "optional": "not-null", "position": "column-positions",
}  # fmt: skip
_ACTIONS: Final = ("insert", "update", "delete", "truncate")
_BOOLEAN, _BYTEA, _NUMBERS = 16, 17, (20, 21, 23, 26, 700, 701, 1700)
_TABLE: Final = re.compile(r"\s*((?:\\.|[^\\.,\s])+)\.((?:\\.|[^\\,\s])+)\s*(?:,(?!\Z)|\Z)", re.DOTALL)
_quoted: Final = json.JSONEncoder(ensure_ascii=False).encode


class _Field(NamedTuple):
    """A column. `facts` has JSON texts by their keys in format 2."""

    at: int
    encode: Callable[[Any], str]
    facts: dict[str, str]

    def fact(self, key: str, row: Row) -> str:
        if key != "value":
            return self.facts[key]
        return "null" if row[self.at] is None else self.encode(row[self.at])


class Relation(Constraints):
    """The columns of one table."""

    is_sent = True

    def __init__(self, table: Table, source: CatalogSource, fields: list[_Field]) -> None:
        super().__init__(table, source.dictionary)
        key, (self.identity_kind, identity) = table.declared_primary_key, replica_identity(source.dictionary, table)
        self.schema, self.name = map(_quoted, split_name(table.name)[1:])
        self.columns = fields
        self.identity = [fields[at] for at in sorted(table.column_positions(identity))]
        self.key = [fields[at] for at in sorted(table.column_positions(key.columns if key else ()))]


def _tables(options: Options, name: str, default: str) -> set[tuple[str | None, ...]]:
    """Read a list of ``schema.table``. A backslash escapes a character, and None stands for ``*``."""
    text, at, tables = options.pop(name, default) or "", 0, set()
    while at < len(text):
        if (found := _TABLE.match(text, at)) is None:
            raise invalid_argument(f'could not parse value "{text}" for parameter "{name}"')
        tables.add(tuple(None if one == "*" else re.sub(r"(?s)\\(.)", r"\1", one) for one in found.groups()))
        at = found.end()
    return tables


def _prefixes(options: Options, name: str) -> set[str]:
    return {one.strip() for one in (options.pop(name, "") or "").split(",")} - {""}


class Wal2json(Plugin[Relation]):
    """The changes of all tables, or of those that the options name."""

    def __init__(self, session: Session, options: Options, encoding: str) -> None:
        super().__init__(session, options, encoding)
        self._is_first_format = options.choice("format-version", ("1", "2"), "1") == "1"
        self._has = {one for one in (*_INCLUDED, *_OMITTED) if options.flag(f"include-{one}", one in _INCLUDED)}
        self._added, self._filtered = _tables(options, "add-tables", "*.*"), _tables(options, "filter-tables", "")
        self._actions = {one.strip() for one in (options.pop("actions", ",".join(_ACTIONS)) or "").split(",")}
        for action in self._actions.difference(_ACTIONS):
            raise invalid_argument(f'could not parse value "{action}" for parameter "actions"')
        self._added_prefixes = _prefixes(options, "add-msg-prefixes")
        self._filtered_prefixes = _prefixes(options, "filter-msg-prefixes")
        self._last_header: Header | None = None
        self._quotes_numbers = options.flag("numeric-data-types-as-string")
        self.joins_messages = not options.flag("write-in-chunks") and self._is_first_format
        is_pretty = options.flag("pretty-print") and self._is_first_format
        self._space, self._tab, self._newline = (" ", "\t", "\n") if is_pretty else ("", "", "")
        self._break = self._newline if self.joins_messages else ""

    def relation(self, table: Table, source: CatalogSource) -> Relation | None:
        """See `Plugin`."""
        _, schema, name = split_name(table.name)
        patterns = {(schema, name), (schema, None), (None, name), (None, None)}
        if patterns & self._filtered or not (patterns & self._added and is_publishable(table)):
            return None
        return Relation(table, source, [self._field(at, one, source) for at, one in enumerate(table.columns)])

    def _field(self, at: int, column: Column, source: CatalogSource) -> _Field:
        domain = None if "domain-data-type" in self._has else column.domain
        oid, text = source.oid_of.type(domain or column.type), text_of(column.type)
        name = format_type(source, oid, -1 if domain else type_modifier(column.type))
        if "typmod" not in self._has and self._is_first_format:
            name = type_row(source, oid)["typname"]

        def encode(value: Any) -> str:
            if column.domain and not self._is_first_format:
                return _quoted(text(value))
            if oid == _BOOLEAN:
                return "true" if value else "false"
            if oid in _NUMBERS and not self._quotes_numbers:
                return number if (number := text(value))[-1].isdigit() else "null"
            return _quoted(value.hex() if oid == _BYTEA else text(value))

        facts = {"name": column.name, "type": name, "typeoid": oid, "optional": not column.not_null, "position": at + 1}
        return _Field(at, encode, {key: _quoted(value) for key, value in facts.items()})

    def _members(self, members: dict[str, str], depth: int) -> str:
        start = self._newline + self._tab * depth
        return ",".join([f'{start}"{key}":{self._space}{value}' for key, value in members.items() if self._shows(key)])

    def _shows(self, key: str) -> bool:
        return key not in _OPTION_OF or _OPTION_OF[key] in self._has

    def _object(self, members: dict[str, str], depth: int = 0) -> str:
        return f"{{{self._members(members, depth + 1)}{self._newline}{self._tab * depth}}}"

    def _about(self, header: Header) -> dict[str, str]:
        time = (
            TIMESTAMPTZ.format(EPOCH_UTC + timedelta(microseconds=header.time_us)) if "timestamp" in self._has else ""
        )
        return {"xid": str(header.xid), "timestamp": f'"{time}"'}

    def _boundary(self, action: str, header: Header) -> bytes:
        positions = {"lsn": f'"{Lsn(header.commit)}"', "nextlsn": f'"{Lsn(header.end)}"'}
        text = self._object({"action": action, **self._about(header), **positions})
        return text.encode() if "transaction" in self._has else b""

    def begin(self, header: Header) -> bytes:
        """See `Plugin`."""
        if not self._is_first_format:
            return self._boundary('"B"', header)
        members = {"xid": "", "nextlsn": f'"{Lsn(header.end)}"'} | self._about(header) | {"change": "["}
        return f"{{{self._members(members, 1)}".encode()

    def commit(self, header: Header) -> bytes:
        """See `Plugin`."""
        if not self._is_first_format:
            return self._boundary('"C"', header)
        return f"{self._break}{self._tab}]{self._newline}}}".encode()

    def _item(self, header: Header | None, lsn: int, kind: str, members: dict[str, str]) -> bytes:
        """Encode a change, or without a `header` a message outside any transaction."""
        if not self._is_first_format:
            about = self._about(header) if header else {"xid": "null", "timestamp": "null"}
            place = {"lsn": f'"{Lsn(lsn)}"'} if "lsn" in self._has else {}
            text = self._object({"action": f'"{kind[0].upper()}"', **about, **place, **members})
        elif header is None:
            item = self._object({"kind": f'"{kind}"', **members}, 2)
            text = self._object({"change": f"[{self._newline}{self._tab * 2}{item}{self._newline}{self._tab}]"})
        else:
            comma, self._last_header = "," * (header is self._last_header), header
            text = self._break + self._tab * 2 + comma + self._object({"kind": f'"{kind}"', **members}, 2)
        return text.encode(self.encoding)

    def truncations(self, header: Header, emptied: Sequence[tuple[int, Relation]]) -> Iterator[tuple[int, bytes]]:
        """As in wal2json, format 1 has none."""
        for lsn, one in emptied if "truncate" in self._actions and not self._is_first_format else ():
            yield lsn, self._item(header, lsn, "truncate", {"schema": one.schema, "table": one.name})

    def change(self, header: Header, lsn: int, change: Change) -> Sequence[bytes]:
        """As in wal2json, only inserts need no replica identity."""
        relation, action, old, new = change
        if action not in self._actions or not (action == "insert" or relation.identity):
            return (b"",)
        kind = "insert" if old is None else "delete" if new is None else "update"
        values = (self._by_fact if self._is_first_format else self._by_column)(relation, old, new)
        return (self._item(header, lsn, kind, {"schema": relation.schema, "table": relation.name, **values}),)

    def message(self, header: Header | None, lsn: int, prefix: str, data: bytes) -> bytes:
        """As in wal2json, the content ends at a zero byte. Bytes that are not UTF-8 are escaped."""
        if prefix in self._filtered_prefixes or (self._added_prefixes and prefix not in self._added_prefixes):
            return b""
        content = data.partition(b"\0")[0].decode(errors="backslashreplace")
        members = {"transactional": header is not None, "prefix": prefix, "content": content}
        return self._item(header, lsn, "message", {key: _quoted(value) for key, value in members.items()})

    def _by_fact(self, relation: Relation, old: Row | None, new: Row | None) -> dict[str, str]:
        def lists(prefix: str, fields: list[_Field], row: Row, *keys: str) -> dict[str, str]:
            join = f",{self._space}".join
            shown = filter(self._shows, ("name", "type", *keys))
            return {f"{prefix}{key}s": f"[{join([one.fact(key, row) for one in fields])}]" for key in shown}

        members = {}
        if new is not None:
            members = lists("column", relation.columns, new, "typeoid", "position", "optional", "value")
        if "pk" in self._has and relation.key and relation.identity_kind == "d":
            members["pk"] = self._object(dict.fromkeys(("pknames", "pktypes"), "[]") | lists("pk", relation.key, ()), 3)
        if old is not None:
            present = [one for one in relation.identity if old[one.at] is not None]
            members["oldkeys"] = self._object(lists("key", present, old, "typeoid", "value"), 3)
        return members

    def _by_column(self, relation: Relation, old: Row | None, new: Row | None) -> dict[str, str]:
        def objects(fields: list[_Field], row: Row, *keys: str) -> str:
            shown = list(filter(self._shows, ("name", "type", "typeoid", *keys)))
            texts = ["{" + ",".join([f'"{key}":{one.fact(key, row)}' for key in shown]) + "}" for one in fields]
            return f"[{','.join(texts)}]"

        members = {}
        if new is not None:
            members["columns"] = objects(relation.columns, new, "value", "optional", "position")
        if old is not None:
            members["identity"] = objects(relation.identity, old, "value")
        if "pk" in self._has:
            members["pk"] = objects(relation.key, ())
        return members
