"""`Steps`, the record of the single-table statements that make up DDL on a partition tree."""

from exdbsql.schema.changes.entries import with_entry
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.objects.partitions import PartitionOf
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import partitions_of
from exdbsql.schema.model.statements.ddl_actions import AlterAction
from exdbsql.schema.model.statements.ddl_statements import AlterTable, DdlStatement, NoEffect
from exdbsql.schema.structures.copies import replace


class Steps:
    """Applies steps to `dictionary`. `taken` has each step that changed it, with its result. All share one version."""

    def __init__(self, dictionary: Dictionary, whole: DdlStatement) -> None:
        self.dictionary, self._whole = dictionary, whole
        self.taken: list[tuple[DdlStatement, Dictionary]] = []
        self._version = dictionary.version + 1

    def table(self, name: str) -> Table:
        """The current definition of a table."""
        return self.dictionary.table(name)

    def partitions(self, name: str) -> list[str]:
        """The names of the direct partitions of a table."""
        return [one.name for one in partitions_of(self.dictionary, self.table(name))]

    def run(self, statement: DdlStatement) -> None:
        """Apply a statement to the objects that it names, and to no partition of them."""
        # A new partition inherits the marks of its checks.
        marks = self._whole.keeps_annotations and isinstance(statement, AlterTable)
        step = replace(statement, is_step=True, keeps_history=self._whole.keeps_history, keeps_annotations=marks)
        self.record(self.dictionary.with_ddl(step), step)

    def alter(self, name: str, *actions: AlterAction, role: str = SUPERUSER) -> None:
        """Run ALTER TABLE."""
        self.run(AlterTable(name, actions, role=role))

    def place(self, name: str, place: PartitionOf | None) -> None:
        """Set `Table.partition_of`."""
        self.record(with_entry(self.dictionary, "tables", name, replace(self.table(name), partition_of=place)))

    def record(self, made: Dictionary, step: DdlStatement | None = None) -> None:
        """Continue with `made`. A change that converts no rows needs no statement."""
        if made is not self.dictionary:
            self.dictionary = replace(made.indexed(), version=self._version)
            self.taken.append((step or NoEffect("ALTER TABLE"), self.dictionary))
