"""The set-returning functions that have the rows of a system view."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

VIEWS: Final = {
    "exdb_conflicts": "exdb_conflicts",
    "pg_config": "pg_config",
    "pg_cursor": "pg_cursors",
    "pg_get_backend_memory_contexts": "pg_backend_memory_contexts",
    "pg_get_replication_slots": "pg_replication_slots",
    "pg_get_shmem_allocations": "pg_shmem_allocations",
    "pg_hba_file_rules": "pg_hba_file_rules",
    "pg_ident_file_mappings": "pg_ident_file_mappings",
    "pg_lock_status": "pg_locks",
    "pg_prepared_statement": "pg_prepared_statements",
    "pg_show_all_file_settings": "pg_file_settings",
    "pg_show_all_settings": "pg_settings",
    "pg_show_replication_origin_status": "pg_replication_origin_status",
    "pg_stat_get_activity": "pg_stat_activity",
    "pg_stat_get_archiver": "pg_stat_archiver",
    "pg_stat_get_databases": "pg_stat_database",
    "pg_stat_get_recovery_prefetch": "pg_stat_recovery_prefetch",
    "pg_stat_get_slru": "pg_stat_slru",
    "pg_stat_get_tables": "pg_stat_user_tables",
    "pg_stat_get_wal": "pg_stat_wal",
    "pg_stat_get_wal_receiver": "pg_stat_wal_receiver",
    "pg_stat_get_wal_senders": "pg_stat_replication",
    "pg_stat_statements": "pg_stat_statements",
    "pg_stat_statements_info": "pg_stat_statements_info",
    "pg_timezone_abbrevs": "pg_timezone_abbrevs",
    "pg_timezone_names": "pg_timezone_names",
}
"""The view of each function."""

MANIFEST: Final = Manifest(__name__, "system_views", None, "system views as functions", functions=tuple(VIEWS))
