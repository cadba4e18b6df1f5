"""The set-returning functions that have the rows of a system view."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

VIEWS: Final = {
    "exdb_conflicts": "exdb_conflicts",
    "pg_cursor": "pg_cursors",
    "pg_lock_status": "pg_locks",
    "pg_prepared_statement": "pg_prepared_statements",
    "pg_show_all_settings": "pg_settings",
    "pg_stat_get_activity": "pg_stat_activity",
    "pg_stat_get_databases": "pg_stat_database",
    "pg_stat_get_tables": "pg_stat_user_tables",
    "pg_stat_statements": "pg_stat_statements",
    "pg_stat_statements_info": "pg_stat_statements_info",
    "pg_timezone_abbrevs": "pg_timezone_abbrevs",
    "pg_timezone_names": "pg_timezone_names",
}
"""The view of each function."""

MANIFEST: Final = Manifest(__name__, "system_views", None, "system views as functions", functions=tuple(VIEWS))
