"""Whether rocksdict, the binding of RocksDB, can be used. Some platforms have no build of it.

Without it, all tables and transactions stay in memory. A user's request for a table on disk is refused. A definition
that comes from a log, a snapshot or a backup is accepted, because the place of a table affects no result.
"""

from importlib import import_module
from typing import Final

from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.sqlstate import FEATURE_NOT_SUPPORTED

INSTALLING: Final = 'Run "pip install rocksdict". If pip finds no build, use a 64-bit Python 3.14.'


def _import_problem() -> str | None:
    try:
        import_module("rocksdict")
    except ImportError as problem:
        return str(problem)
    return None


_PROBLEM: Final = _import_problem()
HAS_ROCKSDB: Final = _PROBLEM is None


def require_rocksdb(
    subject: str, advice: str = "Otherwise use storage = auto.", error: type[Error] = NotSupportedError
) -> None:
    """Raise 0A000 unless the binding can be used. `subject` names what needs it."""
    if not HAS_ROCKSDB:
        raise error(
            f"{subject} needs the package rocksdict, which cannot be imported",
            sqlstate=FEATURE_NOT_SUPPORTED,
            detail=f"{_PROBLEM}.",
            hint=f"{INSTALLING} {advice}",
        )
