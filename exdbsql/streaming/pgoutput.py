"""The format of PostgreSQL's logical replication (its manual, section 55.9).

Only committed transactions are sent. Protocol versions 2 to 4 permit more, and so have the same messages here.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from struct import pack
from typing import Any, Final

from exdbsql.common.binary_values import INT16, INT32, binary_codec
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.query.catalog.oids import type_modifier
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.catalog.types import type_row
from exdbsql.schema.errors import NotSupportedError, invalid_argument
from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.objects.publications import publication_name
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.model.published import Published, published, published_as, replica_identity
from exdbsql.schema.types.codec import is_identical
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.session.session import Session
from exdbsql.streaming.changes import Change, Constraints
from exdbsql.streaming.plugin import Header, Options, Plugin, text_of

EPOCH_US: Final = 946_684_800_000_000
"""The protocol's times count from the year 2000."""

_FIRST_UNKNOWN_OID: Final = 10_000


def _text_encoder(kind: SqlType, encoding: str) -> Callable[[Any], bytes]:
    text = text_of(kind)
    return b"%d".__mod__ if kind.is_integer else lambda value: text(value).encode(encoding)


class Relation(Constraints):
    """The encoding of one published table. `description` has the messages that must precede its changes."""

    is_sent, is_described = True, False

    def __init__(self, table: Table, source: CatalogSource, shown: Published, encoding: str, is_binary: bool) -> None:
        super().__init__(table, source.dictionary)
        catalog = Definitions(source.dictionary, {})
        self._filters = {one: compiler().condition_function(sql, catalog, table) for one, sql in shown.filters.items()}
        self.shown, self._source, self._encoding = shown, source, encoding
        self.oid = pack("!I", source.oid_of.relation(shown.relation.name))
        self._width, self._format = INT16.pack(len(shown.columns)), b"b" if is_binary else b"t"
        self._fields = [
            (at, binary_codec(one.type, encoding).encode if is_binary else _text_encoder(one.type, encoding))
            for at, one in zip(shown.positions, shown.columns, strict=True)
        ]
        self._describe(*replica_identity(source.dictionary, shown.relation))

    def _strings(self, *texts: object) -> bytes:
        return "".join(f"{text}\0" for text in texts).encode(self._encoding)

    def _describe(self, identity: str, key: Sequence[str]) -> None:
        source, strings = self._source, self._strings
        self._identity, self._key, self.description = identity, self.table.column_positions(key), list[bytes]()
        message = b"R" + self.oid + strings(*split_name(self.shown.relation.name)[1:]) + identity.encode() + self._width
        for column in self.shown.columns:
            kind, oid = column.type, source.oid_of.type(column.domain or column.type)
            if oid >= _FIRST_UNKNOWN_OID:
                base = source.oid_of.type(kind)
                schema = split_name((kind.element or kind).name)[1] if base >= _FIRST_UNKNOWN_OID else ""
                self.description.append(pack("!cI", b"Y", oid) + strings(schema, type_row(source, base)["typname"]))
            modifier = -1 if column.domain else type_modifier(kind)
            message += bytes([column.name in key]) + strings(column.name) + pack("!Ii", oid, modifier)
        self.description.append(message)

    def is_truncated(self, emptied: Container[int]) -> bool:
        """Whether the truncation of these tables is sent. For a partitioned table, it must include all partitions."""
        tree = subtree_of(self._source.dictionary, self.shown.relation)
        return "truncate" in self.shown.actions and all(one.id in emptied or one.partition_key for one in tree)

    def _tuple(self, row: Sequence[Any]) -> bytes:
        parts, kind, length = [self._width], self._format, INT32.pack
        for at, encode in self._fields:
            if (value := row[at]) is None:
                parts.append(b"n")
            else:
                data = encode(value)
                parts += kind, length(len(data)), data
        return b"".join(parts)

    def _old(self, row: Row) -> bytes:
        if self._identity == "f":
            return b"O" + self._tuple(row)
        return b"K" + self._tuple([value if at in self._key else None for at, value in enumerate(row)])

    def message(self, action: str, old: Row | None, new: Row | None) -> bytes:
        """Encode a change. An update across the row filter becomes an insert or a delete."""
        if action not in self.shown.actions:
            return b""
        if self._filters and (passes := self._filters.get(action)):
            old, new = (row if row is not None and passes(row) else None for row in (old, new))
        if old is None:
            return b"" if new is None else b"I%bN%b" % (self.oid, self._tuple(new))
        if not self._key:  # Only UPDATE and DELETE refuse a table without a replica identity.
            self._describe("f", self.table.column_names)
        if new is None:
            return b"D" + self.oid + self._old(old)
        keeps_key = self._identity != "f"
        for at in self._key if keeps_key else ():
            keeps_key &= old[at] == new[at] if type(old[at]) in (int, str) else is_identical((old[at],), (new[at],))
        return b"U%b%bN%b" % (self.oid, b"" if keeps_key else self._old(old), self._tuple(new))


class Pgoutput(Plugin[Relation]):
    """The changes of some publications."""

    is_binary = True
    descriptions = b"R", b"Y"

    def __init__(self, session: Session, options: Options, encoding: str) -> None:
        super().__init__(session, options, encoding)
        options.choice("proto_version", ("1", "2", "3", "4"))
        if not (names := options.pop("publication_names", None)):
            raise invalid_argument("publication_names parameter missing")
        self._names, self._has_binary_values = split_identifiers(names, ","), options.flag("binary")
        self._has_messages = options.flag("messages")
        self._described: dict[bytes, list[bytes]] = {}
        options.choice("origin", ("any", "none"), "any")  # No change has an origin.
        if options.get("streaming") == "parallel":
            options["streaming"] = "on"
        options.flag("streaming")
        if options.flag("two_phase"):
            raise NotSupportedError("two-phase decoding is not supported")

    def listed_tables(self) -> Iterator[Table]:
        """Those of the publications that are not FOR ALL TABLES."""
        dictionary = self.session.engine.dictionary
        for name in self._names:
            found = dictionary.publications.get(publication_name(self.session.path.database, name))
            if found is not None and not found.all_tables:
                yield from (table for table in dictionary.tables.values() if published_as(dictionary, found, table))

    def relation(self, table: Table, source: CatalogSource) -> Relation | None:
        """A publication has no changes from before its creation."""
        database, then, now = self.session.path.database, source.dictionary, self.session.engine.dictionary
        stored = {publication_name(database, one): one for one in self._names}
        names = [one for key, one in stored.items() if key in then.publications or key not in now.publications]
        shown = published(then, database, names, table)
        return shown and Relation(table, source, shown, self.encoding, self._has_binary_values)

    def begin(self, header: Header) -> bytes:
        """Begin."""
        return pack("!cQqI", b"B", header.commit, header.time_us - EPOCH_US, header.xid)

    def commit(self, header: Header) -> bytes:
        """Commit."""
        return pack("!cxQQq", b"C", header.commit, header.end, header.time_us - EPOCH_US)

    def truncations(self, header: Header, emptied: Sequence[tuple[int, Relation]]) -> Iterator[tuple[int, bytes]]:
        """One Truncate for all tables."""
        ids = {one.table.id for _, one in emptied}
        if sent := [one for one in {one.oid: one for _, one in emptied}.values() if one.is_truncated(ids)]:
            lsn = emptied[0][0]
            for one in sent:
                self._described.pop(one.oid, None)  # PostgreSQL describes a truncated table again.
                yield from ((lsn, data) for data in one.description)
            yield lsn, pack("!cIx", b"T", len(sent)) + b"".join(one.oid for one in sent)

    def change(self, header: Header, lsn: int, change: Change) -> Sequence[bytes]:
        """Insert, Update or Delete, after Type and Relation if they are due."""
        relation, action, old, new = change
        message = relation.message(action, old, new)
        if not message or (relation.is_described and self._described.get(relation.oid) == relation.description):
            return (message,)
        self._described[relation.oid], relation.is_described = relation.description, True
        return *relation.description, message

    def message(self, header: Header | None, lsn: int, prefix: str, data: bytes) -> bytes:
        """Message."""
        if not self._has_messages:
            return b""
        return (
            pack("!c?Q", b"M", header is not None, lsn)
            + f"{prefix}\0".encode(self.encoding)
            + INT32.pack(len(data))
            + data
        )
