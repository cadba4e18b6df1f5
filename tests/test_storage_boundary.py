"""Code outside engine/mvcc uses only the storage interface. The check reads text, so it covers generated source."""

import re
from pathlib import Path

import pytest

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.inverted_index import InvertedIndex
from exdbsql.engine.mvcc.memory_store import MemoryStore
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dots

ROOT = Path(__file__).resolve().parent.parent
OWNERS = (TableStore, MemoryStore, Index, InvertedIndex, Dots)
NAMES = "|".join({name for owner in OWNERS for name in vars(owner) if re.match("_[a-z]", name)})
MODULES = (
    "apply_code|entries|grouped_entries|index_reads|journal|postings|scan_cache|scan_replay|short_scan|table_scans"
    "|builds.index_build|builds.inverted_build"
)
PATTERNS = [
    re.compile(rf"\.(?<!\bself\.)(?<!super\(\)\.)(?:{NAMES})\b"),
    re.compile(rf"attr(?:getter)?\(.*[\"'](?:{NAMES})[\"']"),
    re.compile(rf"mvcc(?:\.| import .*\b)(?:{MODULES})(?: import|,|\n)"),
]


def private_uses(text):
    return [(text.count("\n", 0, use.start()) + 1, use[0]) for pattern in PATTERNS for use in pattern.finditer(text)]


def test_no_other_package_uses_the_private_parts_of_a_store():
    paths = {path.resolve() for layer in ("exdbsql", "engine", "shell") for path in (ROOT / layer).rglob("*.py")}
    outside = [path for path in paths if ROOT / "engine/mvcc" not in path.parents]
    assert ROOT / "engine/txn/reads.py" in outside
    assert {str(path): uses for path in outside if (uses := private_uses(path.read_text(encoding="utf-8")))} == {}


@pytest.mark.parametrize(
    "line",
    [
        "len(self.store._rows)",
        'f"key = {index}._buckets.get(value)"',
        'getattr(store, "_chains")',
        "from exdbsql.engine.mvcc.entries import keys_of_bucket",
        "from exdbsql.engine.mvcc import keys, scan_cache\n",
    ],
)
def test_a_private_use_is_found(line):
    assert private_uses(line)
