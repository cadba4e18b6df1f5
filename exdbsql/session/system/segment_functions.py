"""The SQL functions through which :mod:`exdbsql.integrations.dask` reads the segments of a table.

They are not a public interface. Keys, vectors and rows travel as bytea in the encoding of the client protocol.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from itertools import compress
from typing import Any, Final

from exdbsql.common.pages import pack_columns, unpack_page
from exdbsql.engine.distributed.key_ranges import KeyRanges, altered
from exdbsql.engine.distributed.pieces import slices
from exdbsql.engine.distributed.shipments import form_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.binder.definitions import bound_check
from exdbsql.engine.query.definitions.row_functions import condition_function
from exdbsql.engine.query.ir.volatility import is_volatile
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.schema import sqlstate as states
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.errors import NotSupportedError, OperationalError, ProgrammingError, invalid_argument
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.table import Check, Table, TableKind
from exdbsql.schema.model.row_security import require_unrestricted
from exdbsql.schema.model.text.expressions import check_expression
from exdbsql.schema.model.withheld_tables import require_rows
from exdbsql.schema.threads.preemption import blocking
from exdbsql.schema.types import codec
from exdbsql.session.owner import SessionOwner
from exdbsql.session.session import Session

_PAGE_ROWS: Final = 1000


class SegmentFunctions:
    """One session's access to the rows of its node. The functions see the newest commits, not the transaction."""

    def __init__(self, session: Session, database: SessionOwner) -> None:
        self._session = session
        self._database = database

    def _replication(self) -> Any:
        """The replicator, once the node has recovered its rows and knows the members; None without a cluster."""
        replication = self._database.replication
        if replication is not None:
            if replication.is_detached:
                raise OperationalError(
                    f"node {self._database.node_id} is detached from its cluster",
                    sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                )
            replication.wait_member()
        return replication

    def _store(self, name: str, form: str | None = None) -> StoredTable:
        self._replication()
        names = Names(self._session.permanent_dictionary, self._session.path)
        stored = names.loosely(name, name.split(".", 1))
        if stored in names.dictionary.views:
            raise ProgrammingError(f'"{name}" is a view, not a table', sqlstate=states.WRONG_OBJECT_TYPE)
        store = self._database.engine.table(stored)
        self._session.require_privilege(store.definition, "SELECT")
        require_unrestricted(
            self._database.engine.dictionary, stored, self._session.settings.current_user, "reading segments"
        )
        require_rows(self._database.engine.dictionary, [store.definition])
        if store.definition.partition_key is not None:
            raise NotSupportedError("segments of a partitioned table are not supported", hint="Read its partitions.")
        if form not in (None, form_of(store, self._database.engine.dictionary)):
            raise altered(stored)
        if store.kind is TableKind.REPLICATED:
            self._session.consistency.require_current()
        return store

    def _ranges(self, store: StoredTable) -> KeyRanges:
        return KeyRanges(self._database.engine, self._database.engine.exchange, store)

    def members(self) -> Iterator[dict[str, object]]:
        """``exdb_members()``: each member's SQL address, or the reason why it is unknown."""
        replication = self._replication()
        if replication is not None:
            with blocking():
                for node, address, problem in replication.sql_addresses.of_members(replication.node):
                    yield {"node": node, "address": address, "problem": problem}

    def describe(self, table: str) -> str:
        """``exdb_segment()``: the node, its cluster and the table's definition."""
        store, replication = self._store(table), self._replication()
        node = replication and replication.node
        key = store.definition.primary_key
        return json.dumps(
            {
                "node": self._database.node_id or 0,
                "cluster": node.cluster_state().cluster_id if node else 0,
                "members": sorted(member.node_id for member in node.quorum_report().members) if node else [0],
                "name": self._session.names.qualified(store.name),
                "form": form_of(store, self._database.engine.dictionary),
                "kind": store.kind.name,
                "key": key.columns if key else (),
            }
        )

    def samples(self, table: str, step: int) -> Iterator[dict[str, object]]:
        """``exdb_segment_samples()``: every `step`th key."""
        if step < 1:
            raise invalid_argument("the step must be positive")
        for key in self._ranges(self._store(table)).sample_keys(step):
            yield {"key": codec.pack(key)}

    def rows(
        self, table: str, form: str, columns: Sequence[str], condition: str, bounds: bytes
    ) -> Iterator[dict[str, object]]:
        """``exdb_segment_rows()``: the vector, then pages of the rows in a key range that satisfy the condition."""
        store = self._store(table, form)
        definition = store.definition
        positions = [definition.column_names.index(definition.column(name).name) for name in columns]
        holds = self._condition(definition, condition) if condition else None
        if not bounds:  # the client only validates its arguments
            return
        keys, rows, dots, knowledge = self._ranges(store).read_range(*codec.unpack_tuples(bounds))
        if holds is not None:
            transaction = self._database.engine.begin(read_only=True)  # for now()
            try:
                wanted = [holds(row, transaction) for row in rows]
            finally:
                transaction.end()
            keys, rows, dots = (list(compress(part, wanted)) for part in (keys, rows, dots))
        yield {"dots": codec.pack(knowledge.to_wire())}
        is_composite = _has_composite_key(store)
        for start in range(0, len(rows), _PAGE_ROWS):
            piece = slice(start, start + _PAGE_ROWS)
            for part in slices(rows[piece]):
                own = keys[piece][part]
                page: dict[str, object] = {"count": len(own), "data": pack_columns(rows[piece][part], positions)}
                if dots:
                    page["dots"] = pack_columns(dots[piece][part])
                    page["keys"] = pack_columns(own if is_composite else list(zip(own)))
                yield page

    def _condition(self, table: Table, condition: str) -> Callable[..., bool]:
        """Every node must decide alike on a row, so the condition has the limits of a CHECK constraint."""
        engine = self._database.engine
        text = check_expression(condition, table.name, table.column_names, "the condition")
        if is_volatile(bound_check(engine.dictionary, table, Check("", text))):
            raise NotSupportedError("a volatile function in the condition is not supported")
        return condition_function(text, engine, table)

    def changes(self, table: str, form: str, keys: bytes, vector: bytes) -> Iterator[dict[str, object]]:
        """``exdb_segment_changes()``: the vector, then the keys of a page with a change that `vector` lacks."""
        store = self._store(table, form)
        wanted: list[Any] = unpack_page([keys])
        if not _has_composite_key(store):
            wanted = [key for (key,) in wanted]
        found, own = self._ranges(store).changes_unknown_to(wanted, Knowledge.from_wire(codec.unpack(vector)))
        yield {"vector": codec.pack(own.to_wire())}
        for at, dot, is_excluded in found:
            yield {"vector": codec.pack([*dot, is_excluded]), "position": at, "key": key_text(store, wanted[at])}


def _has_composite_key(store: StoredTable) -> bool:
    return store.primary is not None and store.primary.width > 1
