"""Builds the postings of an inverted index."""

from typing import Any

from exdbsql.engine.mvcc.base.versions import Chain, Key
from exdbsql.engine.mvcc.memory.index_build import IndexBuild
from exdbsql.engine.mvcc.tables.inverted_index import note_changed
from exdbsql.schema.threads.steps import Steps


class InvertedBuild(IndexBuild):
    """Postings are always sorted, and older snapshots need only the keys that have changed."""

    def _insert(self, pairs: list[tuple[Any, Key]]) -> None:
        self.entries.add_many(pairs)

    def _sort(self, keys: list[Key]) -> Steps[None]:
        self.done = self.total
        yield 0

    def _note_former_values(self, keys: list[Key], chains: list[Chain | None], since: int) -> Steps[None]:
        changed = {key: chain[0] for key, chain in zip(keys, chains, strict=True) if chain and chain[0] > since}
        if changed:
            note_changed(self.gone, changed, max(changed.values()))
        yield 0
