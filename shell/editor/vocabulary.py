"""Keywords and function names for completion and highlighting, taken from the help and the engine."""

import re
from functools import cache

from exdbsql.shell.execution.sql_help import STATEMENTS

_KEYWORDS = """
    SELECT FROM WHERE INSERT INTO VALUES UPDATE SET DELETE CREATE TABLE INDEX UNIQUE DROP PRIMARY KEY NOT NULL DEFAULT
    CHECK AND OR IN IS BETWEEN LIKE ILIKE EXISTS CASE WHEN THEN ELSE END AS JOIN LEFT INNER CROSS ON USING GROUP BY
    HAVING ORDER ASC DESC NULLS FIRST LAST LIMIT OFFSET DISTINCT UNION ALL RETURNING BEGIN COMMIT ROLLBACK SAVEPOINT
    RELEASE TRANSACTION ISOLATION LEVEL SERIALIZABLE REPEATABLE READ COMMITTED ONLY WRITE SHOW TABLES INDEXES TO
    EXPLAIN WITH CAST TRUE FALSE IF INTEGER BIGINT SMALLINT NUMERIC REAL DOUBLE PRECISION TEXT VARCHAR BOOLEAN DATE
    TIME TIMESTAMP TIMESTAMPTZ BYTEA UUID
    LOOP WHILE FOREACH EXIT ELSIF PERFORM RAISE NOTICE WARNING EXCEPTION ASSERT QUERY FOUND DIAGNOSTICS
"""
_OWN_KEYWORDS = (
    "SCATTER GATHER EVICT RECEIVED QUARANTINE "
    "DISTRIBUTED REPLICATED LOCAL NODE NODES CLUSTER QUORUM PYTHON DETACH ATTACH REMOVE RANK RECOVERY"
    " UNSHIPPED EXCHANGES TRANSFER LEADERSHIP PREFER LEADER"
)
_FUNCTIONS = """
    count sum avg min max coalesce nullif lower upper length substring trim abs round floor ceil mod now current_date
    current_timestamp
"""

_OF_THE_HELP = (word for _, syntax in STATEMENTS.values() for word in re.findall(r"\b[A-Z]{2,}\b", syntax))

KEYWORDS = tuple(dict.fromkeys((*_KEYWORDS.split(), *_OWN_KEYWORDS.split(), *_OF_THE_HELP)))
"""Everything that may be completed as a keyword, PostgreSQL's words and ours."""


@cache
def function_names() -> tuple[str, ...]:
    """The functions to complete, common ones first. The first call loads the engine."""
    from exdbsql.engine.query.binder.functions.special_functions import FORMS
    from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES, WINDOW_FUNCTIONS
    from exdbsql.engine.query.functions.registry import REGISTRY
    from exdbsql.schema.extensions.manifests import manifests

    names = {*REGISTRY.functions, *AGGREGATE_NAMES, *WINDOW_FUNCTIONS, *FORMS}
    names.update(name for one in manifests() for name in one.functions)
    return tuple(dict.fromkeys((*_FUNCTIONS.split(), *sorted(name for name in names if not name.startswith("pg_")))))
