"""Code outside engine/mvcc uses no private attribute of its classes. The check reads text, so it covers generated source.

The import contracts in importlinter.toml hide the modules of the stores.
"""

import re
from pathlib import Path

import pytest

from exdbsql import load_dictionary
from exdbsql.engine.mvcc.disk.rows import DiskRows
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.memory.rows import MemoryRows
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_index import InvertedIndex
from exdbsql.engine.mvcc.tables.table import StoredTable

ROOT = Path(__file__).resolve().parent.parent
TABLE = new_table(load_dictionary("CREATE TABLE t (a int)").table("t"), 0)
OWNERS = (
    StoredTable,
    TABLE.storage,
    MemoryRows,
    MemoryStore,
    DiskRows,
    DiskStore,
    Index,
    InvertedIndex,
    Dots,
    Dots(),
    Dots().storage,
)
NAMES = "|".join({name for owner in OWNERS for name in vars(owner) if re.match("_[a-z]", name)})
PATTERNS = [
    re.compile(rf"\.(?<!\bself\.)(?<!super\(\)\.)(?:{NAMES})\b"),
    re.compile(rf"attr(?:getter)?\(.*[\"'](?:{NAMES})[\"']"),
]


def private_uses(text):
    return [(text.count("\n", 0, use.start()) + 1, use[0]) for pattern in PATTERNS for use in pattern.finditer(text)]


def test_no_other_package_uses_the_private_parts_of_a_store():
    paths = {path.resolve() for layer in ("exdbsql", "engine", "shell") for path in (ROOT / layer).rglob("*.py")}
    outside = [path for path in paths if ROOT / "engine/mvcc" not in path.parents]
    assert ROOT / "engine/txn/reading/reads.py" in outside
    assert {str(path): uses for path in outside if (uses := private_uses(path.read_text(encoding="utf-8")))} == {}


@pytest.mark.parametrize(
    "line",
    [
        "len(self.store._rows)",
        'f"key = {index}._buckets.get(value)"',
        'getattr(store, "_chains")',
    ],
)
def test_a_private_use_is_found(line):
    assert private_uses(line)
