"""What setup.py names for mypyc is there, and a build has all of it compiled or nothing."""

import ast
from importlib.util import find_spec
from pathlib import Path

from exdbsql import load_dictionary
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import THIN_AT_DEPTH, links

SETUP = Path(__file__).parent.parent / "setup.py"


def compiled_modules() -> list[str]:
    for statement in ast.parse(SETUP.read_text(encoding="utf-8")).body:
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "COMPILED":
            folders: dict[str, str] = ast.literal_eval(statement.value)
            return [f"{folder.replace('/', '.')}.{name}" for folder, names in folders.items() for name in names.split()]
    raise AssertionError("setup.py names nothing")


def test_all_modules_are_there_and_compiled_together() -> None:
    """Half of them would mix two layouts of the same objects."""
    kinds = set()
    for module in compiled_modules():
        spec = find_spec(module)
        assert spec is not None and spec.origin is not None, f"setup.py names {module}, which is not there"
        kinds.add(Path(spec.origin).suffix == ".py")
    assert len(kinds) == 1


def test_keys_that_share_a_chain_share_it_when_it_is_thinned() -> None:
    """Compiled code is apt to make a tuple for each."""
    store = TableStore(load_dictionary("CREATE TABLE t (k int PRIMARY KEY, v int)").tables["t"], 0)
    for version in range(1, THIN_AT_DEPTH + 1):
        store.changed_at = version
        store.apply(store, version, {key: (key, version) for key in range(20)})
    store.thin(lambda: [2])
    assert len(set(map(id, store.chains.values()))) == 1 and len(links(store.chains[0])) == 2
    assert store.rows_at(2) == {key: (key, 2) for key in range(20)}
