"""The less common system information, administration and statistics functions (PostgreSQL's manual, 9.26, 9.27, 28.2).

They are data, in one table for each way to implement them, and the manifest takes its names from these tables.
A signature has the form ``name(types) result``, with the type names of ``pg_type``. The result of a function that
returns rows is a list of columns.
"""

from itertools import chain
from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

CONSTANTS: Final = {
    "pg_collation_actual_version(oid) text": None,
    "pg_column_compression(any) text": None,
    "pg_current_logfile() text": None,
    "pg_current_logfile(text) text": None,
    "pg_database_collation_actual_version(oid) text": None,
    "pg_indexam_progress_phasename(oid, int8) text": None,
    "pg_jit_available() bool": False,
    "pg_last_xact_replay_timestamp() timestamptz": None,
    "pg_relation_filepath(regclass) text": None,
    "pg_restore_attribute_stats(any...) bool": False,
    "pg_restore_relation_stats(any...) bool": False,
    "pg_stat_force_next_flush() void": "",
    "pg_stat_get_snapshot_timestamp() timestamptz": None,
}
"""The functions that ask about something that exdbsql lacks, with PostgreSQL's result for its absence.

The two functions of ``pg_dump --statistics`` report that they have stored nothing. The planner samples the rows.
"""

_FILES: Final = "name text, size int8, modification timestamptz"
OF_SESSION: Final = {
    "inet_client_addr() inet": "client_address",
    "inet_client_port() int4": "client_port",
    "inet_server_addr() inet": "server_address",
    "inet_server_port() int4": "server_port",
    "pg_conf_load_time() timestamptz": "views.start_time",
    "pg_control_system() pg_control_version int4, catalog_version_no int4, system_identifier int8,"
    " pg_control_last_modified timestamptz": "node_views.identity",
    "pg_current_wal_flush_lsn() pg_lsn": "node_views.committed_position",
    "pg_current_wal_insert_lsn() pg_lsn": "node_views.committed_position",
    "pg_current_wal_lsn() pg_lsn": "node_views.committed_position",
    "pg_get_wal_replay_pause_state() text": "node_views.pause_state",
    "pg_last_wal_receive_lsn() pg_lsn": "node_views.received_position",
    "pg_last_wal_replay_lsn() pg_lsn": "node_views.replayed_position",
    f"pg_ls_archive_statusdir() {_FILES}": "files.archive_states",
    **{f"pg_ls_{kind}dir() {_FILES}": "files.absent" for kind in ("log", "logicalmap", "logicalsnap")},
    f"pg_ls_replslotdir(text) {_FILES}": "files.of_slot",
    **{f"pg_ls_tmpdir({tablespace}) {_FILES}": "files.temporary" for tablespace in ("", "oid")},
    f"pg_ls_waldir() {_FILES}": "files.log_segments",
    "pg_notification_queue_usage() float8": "views.queue_usage",
    "pg_stat_reset() void": "views.reset",
    "pg_stat_reset_single_table_counters(oid) void": "views.reset_table",
    "pg_stat_reset_shared(text) void": "views.reset_shared",
    "pg_stat_reset_single_function_counters(oid) void": "views.reset_unmeasured",
}
"""The methods, as paths from :class:`~exdbsql.session.system.activity.Activity`."""

OF_SLOTS: Final[dict[str, tuple[str, tuple[bool, ...]]]] = {
    "pg_drop_replication_slot(name) void": ("drop", ()),
    "pg_replication_slot_advance(name, pg_lsn) slot_name name, end_lsn pg_lsn": ("advance", ()),
    **{
        f"pg_create_logical_replication_slot(name, name{', bool' * flags}) slot_name name, lsn pg_lsn": ("create", ())
        for flags in range(3)
    },
    **{
        f"pg_logical_slot_{verb}{form}_changes(name, pg_lsn, int4, text) lsn pg_lsn, xid xid, data {data}":
            ("changes", (verb == "get", bool(form)))
        for verb in ("get", "peek")
        for form, data in (("", "text"), ("_binary", "bytea"))
    },
}  # fmt: skip
"""The methods of :class:`~exdbsql.streaming.slots.SessionSlots`, with their first arguments."""

QUERIES: Final = {
    "mxid_age(xid) int4": "SELECT CASE WHEN $1::text = '0' THEN 2147483647 ELSE 1 - $1::text::int8 END",
    "pg_available_extension_versions() name name, version text, superuser bool, trusted bool, relocatable bool,"
    " schema name, requires name[], comment text": """
        SELECT name, version, superuser, trusted, relocatable, schema, requires, comment
        FROM pg_catalog.pg_available_extension_versions""",
    "pg_client_encoding() name": "SELECT pg_catalog.current_setting('client_encoding')",
    "pg_encoding_max_length(int4) int4": """
        SELECT CASE WHEN $1 IN (4, 6, 7, 39) THEN 4 WHEN $1 IN (1, 2, 3, 5, 40) THEN 3
            WHEN $1 BETWEEN 35 AND 41 THEN 2 WHEN $1 BETWEEN 0 AND 34 THEN 1 END""",
    "pg_extension_update_paths(name) source text, target text, path text": """
        SELECT a.version, b.version, NULL FROM pg_catalog.pg_available_extension_versions a
        JOIN pg_catalog.pg_available_extension_versions b USING (name) WHERE name = $1 AND a.version <> b.version""",
    "pg_filenode_relation(oid, oid) regclass": """
        SELECT oid FROM pg_catalog.pg_class WHERE oid = $2 AND relfilenode = $2 AND $1 IN (0, 1663)""",
    "pg_get_replica_identity_index(regclass) regclass": """
        SELECT indexrelid FROM pg_catalog.pg_index JOIN pg_catalog.pg_class c ON c.oid = indrelid
        WHERE indrelid = $1::oid AND indimmediate AND (indisreplident OR indisprimary AND relreplident = 'd')""",
    "pg_is_wal_replay_paused() bool": "SELECT pg_catalog.pg_get_wal_replay_pause_state() <> 'not paused'",
    "pg_relation_filenode(regclass) oid": """
        SELECT relfilenode FROM pg_catalog.pg_class WHERE oid = $1::oid AND relfilenode <> 0 AND relkind <> 'v'""",
    "pg_safe_snapshot_blocking_pids(int4) int4[]": "SELECT '{}'::int4[]",  # No transaction waits for a snapshot.
    "pg_settings_get_flags(text) text[]": """
        SELECT '{}'::text[] FROM pg_catalog.pg_settings WHERE lower(name) = lower($1)""",
    "pg_stat_get_backend_idset() pg_stat_get_backend_idset int4": "SELECT pid FROM pg_catalog.pg_stat_activity",
    "pg_tablespace_databases(oid) pg_tablespace_databases oid": """
        SELECT oid FROM pg_catalog.pg_database WHERE dattablespace = $1""",
    "_pg_index_position(oid, int2) int4": """
        SELECT n FROM pg_catalog.pg_index, unnest(indkey) WITH ORDINALITY AS k (attnum, n)
        WHERE indexrelid = $1 AND attnum = $2""",
}
"""The functions that are queries. A scalar function returns NULL if there is no row."""

IN_PYTHON: Final = {
    "type_modifiers": (
        "_pg_char_max_length(oid, int4) int4",
        "_pg_char_octet_length(oid, int4) int4",
        "_pg_datetime_precision(oid, int4) int4",
        "_pg_interval_type(oid, int4) text",
        "_pg_numeric_precision(oid, int4) int4",
        "_pg_numeric_precision_radix(oid, int4) int4",
        "_pg_numeric_scale(oid, int4) int4",
        "_pg_truetypid(any, any) oid",
        "_pg_truetypmod(any, any) int4",
    ),
    "event_triggers": (
        (
            "pg_event_trigger_ddl_commands() classid oid, objid oid, objsubid int4, command_tag text, object_type text,"
            " schema_name text, object_identity text, in_extension bool"
        ),
        (
            "pg_event_trigger_dropped_objects() classid oid, objid oid, objsubid int4, original bool, normal bool,"
            " is_temporary bool, object_type text, schema_name text, object_name text, object_identity text,"
            " address_names text[], address_args text[]"
        ),
    ),
    "logical_messages": tuple(
        f"pg_logical_emit_message(bool, text, {content}{flush}) pg_lsn"
        for content in ("text", "bytea")
        for flush in ("", ", bool")
    ),
    "object_addresses": (
        "pg_get_object_address(text, text[], text[]) classid oid, objid oid, objsubid int4",
        "pg_identify_object(oid, oid, int4) type text, schema text, name text, identity text",
        "pg_identify_object_as_address(oid, oid, int4) type text, object_names text[], object_args text[]",
    ),
    "relations": (
        "brin_summarize_new_values(regclass) int4",
        "brin_summarize_range(regclass, int8) int4",
        "gin_clean_pending_list(regclass) int8",
        "pg_sequence_last_value(regclass) int8",
        (
            "pg_sequence_parameters(oid) start_value int8, minimum_value int8, maximum_value int8, increment int8,"
            " cycle_option bool, cache_size int8, data_type oid"
        ),
        "pg_tablespace_size(text) int8",
        "pg_tablespace_size(oid) int8",
    ),
}
"""By module. Each Python function has the SQL name without a leading underscore, and takes the transaction first."""

STATISTICS: Final = {
    ("pg_stat_get_", "pg_stat_all_tables", "relid"): """
        analyze_count autoanalyze_count autovacuum_count vacuum_count dead_tuples=n_dead_tup live_tuples=n_live_tup
        ins_since_vacuum=n_ins_since_vacuum mod_since_analyze=n_mod_since_analyze last_analyze_time=last_analyze
        last_autoanalyze_time=last_autoanalyze last_autovacuum_time=last_autovacuum last_vacuum_time=last_vacuum
        numscans=seq_scan tuples_deleted=n_tup_del tuples_fetched=idx_tup_fetch tuples_hot_updated=n_tup_hot_upd
        tuples_inserted=n_tup_ins tuples_returned=seq_tup_read tuples_updated=n_tup_upd""",
    ("pg_stat_get_blocks_", "pg_statio_all_tables", "relid"): "fetched=heap_blks_read hit=heap_blks_hit",
    ("pg_stat_get_xact_blocks_", "pg_statio_all_tables", "relid"): "fetched=heap_blks_read hit=heap_blks_hit",
    ("pg_stat_get_xact_", "pg_stat_xact_all_tables", "relid"): """
        numscans=seq_scan tuples_deleted=n_tup_del tuples_fetched=idx_tup_fetch tuples_hot_updated=n_tup_hot_upd
        tuples_inserted=n_tup_ins tuples_returned=seq_tup_read tuples_updated=n_tup_upd""",
    ("pg_stat_get_function_", "pg_stat_user_functions", "funcid"): "calls self_time total_time",
    ("pg_stat_get_xact_function_", "pg_stat_xact_user_functions", "funcid"): "calls self_time total_time",
    ("pg_stat_get_backend_", "pg_stat_activity", "pid"): """
        activity=query activity_start=query_start client_addr client_port dbid=datid pid start=backend_start
        userid=usesysid wait_event wait_event_type xact_start""",
    ("pg_stat_get_db_", "pg_stat_database", "datid"): """
        active_time blk_read_time blk_write_time blocks_fetched=blks_read blocks_hit=blks_hit checksum_failures
        checksum_last_failure conflict_all=conflicts deadlocks idle_in_transaction_time numbackends session_time
        sessions sessions_abandoned sessions_fatal sessions_killed stat_reset_time=stats_reset temp_bytes temp_files
        tuples_deleted=tup_deleted tuples_fetched=tup_fetched tuples_inserted=tup_inserted
        tuples_returned=tup_returned tuples_updated=tup_updated xact_commit xact_rollback""",
    ("pg_stat_get_db_conflict_", "pg_stat_database_conflicts", "datid"): """
        bufferpin=confl_bufferpin lock=confl_lock snapshot=confl_snapshot startup_deadlock=confl_deadlock
        tablespace=confl_tablespace""",
    ("pg_stat_get_", "pg_stat_bgwriter", ""): """
        bgwriter_buf_written_checkpoints=buffers_checkpoint bgwriter_buf_written_clean=buffers_clean
        bgwriter_maxwritten_clean=maxwritten_clean bgwriter_requested_checkpoints=checkpoints_req
        bgwriter_stat_reset_time=stats_reset bgwriter_timed_checkpoints=checkpoints_timed buf_alloc=buffers_alloc
        buf_fsync_backend=buffers_backend_fsync buf_written_backend=buffers_backend checkpoint_sync_time
        checkpoint_write_time""",
}
"""The functions that return one value of a statistics view, by the prefix of their names, the view and its key column.

Each word is the rest of a name, and ``=column`` if the column has another name.
"""

UNGRANTED: Final = {
    "has_foreign_data_wrapper_privilege": ("foreign-data wrapper", "pg_foreign_data_wrapper", "fdwname", ("USAGE",)),
    "has_parameter_privilege": ("parameter", "", "", ("SET", "ALTER SYSTEM")),
    "has_server_privilege": ("server", "pg_foreign_server", "srvname", ("USAGE",)),
    "has_tablespace_privilege": ("tablespace", "pg_tablespace", "spcname", ("CREATE",)),
}
"""The inquiries about objects that GRANT does not know: their kind, catalog, name column and privileges."""

NAMES: Final = tuple(
    dict.fromkeys(
        [one.partition("(")[0] for one in chain(CONSTANTS, OF_SESSION, OF_SLOTS, QUERIES, *IN_PYTHON.values())]
        + [key[0] + word.partition("=")[0] for key, words in STATISTICS.items() for word in words.split()]
        + [*UNGRANTED]
    )
)

_REFUSED: Final = """
    brin_desummarize_range pg_backup_start pg_backup_stop pg_collation_for pg_control_checkpoint pg_control_init
    pg_control_recovery pg_copy_logical_replication_slot pg_copy_physical_replication_slot
    pg_create_physical_replication_slot pg_create_restore_point
    pg_event_trigger_table_rewrite_oid pg_event_trigger_table_rewrite_reason pg_extension_config_dump
    pg_get_catalog_foreign_keys pg_get_multixact_members pg_get_wal_resource_managers
    pg_import_system_collations pg_last_committed_xact pg_log_backend_memory_contexts
    pg_ls_dir pg_mcv_list_items pg_nextoid pg_prepared_xact
    pg_promote pg_read_binary_file pg_read_file pg_read_file_old pg_reload_conf pg_replication_origin_advance
    pg_replication_origin_create pg_replication_origin_drop pg_replication_origin_oid pg_replication_origin_progress
    pg_replication_origin_session_is_setup pg_replication_origin_session_progress
    pg_replication_origin_session_reset pg_replication_origin_session_setup pg_replication_origin_xact_reset
    pg_replication_origin_xact_setup pg_rotate_logfile pg_rotate_logfile_old
    pg_stat_file pg_stat_get_progress_info pg_stat_get_replication_slot pg_stat_get_subscription
    pg_stat_get_subscription_stats pg_stat_have_stats pg_stat_reset_replication_slot pg_stat_reset_slru
    pg_stat_reset_subscription_stats pg_stop_making_pinned_objects pg_switch_wal pg_wal_replay_pause
    pg_wal_replay_resume pg_walfile_name pg_walfile_name_offset pg_xact_commit_timestamp
    pg_xact_commit_timestamp_origin
"""
REFUSED: Final = tuple(_REFUSED.split())
"""A call raises 0A000. ``tests/exdbsql/catalogs/differences.toml`` gives the reasons."""

MANIFEST: Final = Manifest(__name__, "system_functions", None, "system functions", functions=NAMES, refused=REFUSED)
