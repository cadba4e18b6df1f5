"""Records the keys that a transaction deletes and inserts again, so that WHERE CURRENT OF ignores the new rows."""

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.txn.journal import Journal


class Reinsertions:
    """`clock` counts the writes that have reused keys."""

    def __init__(self) -> None:
        self.clock = 0
        self._times: dict[tuple[int, Key], int] = {}

    def note(self, overlay: Overlay, rows: dict[Key, Row | None], journal: Journal | None) -> None:
        """Examine rows before they enter the overlay."""
        deleted = (key for key, row in overlay.previous(rows).items() if row is None)
        if keys := [(overlay.store.definition.id, key) for key in deleted if rows[key] is not None]:
            if journal is not None:
                journal.append((self._times.update, {key: self._times.get(key, 0) for key in keys}))
            self.clock += 1
            self._times.update(dict.fromkeys(keys, self.clock))

    def has(self, table_id: int, key: Key, since: int) -> bool:
        """Whether a key was reused after `clock` had the value `since`."""
        return self._times.get((table_id, key), 0) > since
