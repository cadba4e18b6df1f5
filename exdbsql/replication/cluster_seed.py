"""How a new cluster commits its seed data exactly once.

A cluster begins with the `canonical` definitions, on which its nodes agree by their text. That text omits some results of
a start-up schema, such as roles and the time zones of checks. They belong to the seed data, beside the rows.

While the log has no command, a node with seed data does not become ready and proposes the data as one transaction.
Several nodes may do so, each with its own values for now() and random(). The entry commits only as the first command of
the log, so every later proposal fails certification.
"""

from dataclasses import replace
from typing import Final

from exdbsql.cluster.host.node import COMMAND_LIMIT
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.seed import Seed
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl, TableChange
from exdbsql.engine.txn.certifying.write_set import write_set_of
from exdbsql.engine.txn.commits import DefinitionChange, PreparedCommit
from exdbsql.replication import commit_ids
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema import sqlstate
from exdbsql.schema.changes.sealing import admitted_to, with_sealed_verifiers
from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.delta import delta_between
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of, with_entries
from exdbsql.schema.model.objects.table import TableKind

_TOKEN: Final = bytes(commit_ids.NAME_BYTES)


def cluster_seed(seed: Seed | None, dictionary: Dictionary, base: Dictionary) -> ClusterSeed | None:
    """The seed data that turns `base`, the canonical form of `dictionary`, into the result of a start-up schema."""
    seed, whole = seed or Seed({}, {}), _with_ids_of(base, dictionary)
    is_needed = seed.tables or seed.sequences or delta_between(base, whole).writes
    return ClusterSeed(seed, whole, base.digest()) if is_needed else None


def _with_ids_of(base: Dictionary, dictionary: Dictionary) -> Dictionary:
    """`base` with all entries of `dictionary`. Its tables and sequences keep their IDs."""
    values = {
        (part, key): replace(new, id=old.id) if part in ("tables", "sequences") else new
        for part, key, old, new in changed_entries(parts_of(base), parts_of(dictionary))
    }
    return replace(replace(base, **with_entries(base, values)), access=dictionary.access).indexed()


class ClusterSeed:
    """The seed data of one node.

    Attributes:
        data: the rows and the positions of sequences.
        dictionary: the definitions after the seed, with the IDs of the canonical ones.

    Raises:
        NotSupportedError: the data has rows for a DISTRIBUTED table.
    """

    def __init__(self, seed: Seed, dictionary: Dictionary, digest: str) -> None:
        for name in seed.tables:
            if dictionary.tables[name].kind is TableKind.DISTRIBUTED:
                raise NotSupportedError(
                    f'the start-up schema of a cluster cannot insert rows into the DISTRIBUTED table "{name}"',
                    detail="Each node would insert its own copy, and the copies would conflict in SCATTER and GATHER.",
                    hint="Insert the rows on one node after the cluster has started, and SCATTER them.",
                )
        self.data, self.dictionary = seed, dictionary
        self._digest = digest
        self._command: bytes | None = None
        self._cluster_id = 0

    def pending_command(self, engine: Engine, cluster_id: int = 0) -> bytes | None:
        """The command that inserts the data, or None if `engine` is not at the start of a log with these definitions.

        Raises:
            NotSupportedError: a founder of the previous release lacks a feature that the data needs.
            OperationalError: the rows exceed the memory limit (53200) or the size of a transaction (54000).
        """
        if self.dictionary.access.admissions and cluster_id != self._cluster_id:
            self._command, self._cluster_id = None, cluster_id
        if engine.applied_position:
            self._command = None
        elif self._command is None and engine.dictionary.digest() == self._digest:
            self._command = self._make_command(engine)
        # The level is known only once the node has a cluster.
        if self._command and cluster_id and self.dictionary.guarded_built_ins and not engine.features.has_level_6():
            raise NotSupportedError(
                "the start-up schema has privileges on built-in functions, which a node of 0.5.0 would ignore",
                hint="Delete the data directories of this new cluster, and start all its nodes with this version.",
            )
        return self._command

    def _make_command(self, engine: Engine) -> bytes:
        dictionary, access, sequences = engine.dictionary, self.dictionary.access, self.data.sequences_by_id(engine)
        rows = write_set_of(self.data.changes(engine, {TableKind.REPLICATED}), 0)
        made = _with_ids_of(dictionary, self.dictionary)
        made = made.changed(access=admitted_to(access, self._cluster_id))
        tables = tuple(TableChange(new.id) for _, new in changed_tables(dictionary, made) if new)
        made = with_sealed_verifiers(dictionary.access, made, engine.keyring)
        made = replace(made, next_table_id=made.next_table_id + 1)  # aborts a seed that was proposed as text
        positions = {one: (upcoming, False) for one, upcoming in sequences.items()}
        resolved = ResolvedDdl(delta_between(dictionary, made), tables, sequences=positions, is_seed=True)
        prepared = PreparedCommit(rows, definitions=DefinitionChange(resolved, dictionary, made))
        command = transaction_command(_TOKEN, prepared)
        if len(command) > COMMAND_LIMIT:
            raise OperationalError(
                f"the seed rows take {len(command)} bytes, but a transaction in a cluster is limited to {COMMAND_LIMIT}",
                sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED,
                hint="Start the cluster with the definitions only, and load the rows with exdbsql shell -f.",
            )
        return command
