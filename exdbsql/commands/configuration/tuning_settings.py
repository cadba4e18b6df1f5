"""PostgreSQL's settings for its planner, memory and maintenance. They are checked and shown, and have no effect.

They cannot change a result, and applications and migration scripts set them freely. Those that promise a limit or a
measurement accept only the value that describes exdbsql.
"""

from dataclasses import replace
from typing import Final

from exdbsql.commands.configuration.setting_types import Setting, boolean, enum, integer, only, privileged, real, text

_PLAN_KINDS: Final = """
    async_append bitmapscan gathermerge hashagg hashjoin incremental_sort indexonlyscan indexscan material memoize
    mergejoin nestloop parallel_append parallel_hash partition_pruning seqscan sort tidscan
"""
_MAX_SCAN_PAGES: Final = 715_827_882

_BY_CATEGORY: Final = {
    "Query Tuning / Planner Method Configuration": {
        **{f"enable_{kind}": boolean("on") for kind in _PLAN_KINDS.split()},
        "enable_partitionwise_aggregate": boolean("off"),
        "enable_partitionwise_join": boolean("off"),
    },
    "Query Tuning / Planner Cost Constants": {
        "cpu_index_tuple_cost": real("0.005"),
        "cpu_operator_cost": real("0.0025"),
        "cpu_tuple_cost": real("0.01"),
        "effective_cache_size": integer("4GB", 1, unit="8kB"),
        "jit_above_cost": real("100000", -1),
        "jit_inline_above_cost": real("500000", -1),
        "jit_optimize_above_cost": real("500000", -1),
        "min_parallel_index_scan_size": integer("512kB", 0, _MAX_SCAN_PAGES, "8kB"),
        "min_parallel_table_scan_size": integer("8MB", 0, _MAX_SCAN_PAGES, "8kB"),
        "parallel_setup_cost": real("1000"),
        "parallel_tuple_cost": real("0.1"),
        "random_page_cost": real("4"),
        "seq_page_cost": real("1"),
    },
    "Query Tuning / Genetic Query Optimizer": {
        "geqo": boolean("off"),
        "geqo_effort": integer("5", 1, 10),
        "geqo_generations": integer("0"),
        "geqo_pool_size": integer("0"),
        "geqo_seed": real("0", 0, 1),
        "geqo_selection_bias": real("2", 1.5, 2),
        "geqo_threshold": integer("12", 2),
    },
    "Query Tuning / Other Planner Options": {
        "constraint_exclusion": enum("partition", "partition", "on", "off"),
        "cursor_tuple_fraction": real("0.1", 0, 1),
        "default_statistics_target": integer("100", 1, 10_000),
        "from_collapse_limit": integer("8", 1),
        "jit": boolean("off"),
        "join_collapse_limit": integer("8", 1),
        "plan_cache_mode": enum("auto", "auto", "force_generic_plan", "force_custom_plan"),
        "recursive_worktable_factor": real("10", 0.001, 1e6),
    },
    "Developer Options": {
        "force_parallel_mode": enum("off", "off", "on", "regress"),
        "jit_expressions": boolean("on"),
        "jit_tuple_deforming": boolean("on"),
    },
    "Resource Usage / Memory": {
        "hash_mem_multiplier": real("2", 1, 1000),
        "logical_decoding_work_mem": integer("64MB", 64, unit="kB"),
        "maintenance_work_mem": integer("64MB", 1024, unit="kB"),
        "temp_buffers": integer("8MB", 100, 2**30 - 1, "8kB"),
    },
    "Resource Usage / Disk": {
        "temp_file_limit": privileged(only(integer("-1", -1, unit="kB"), reason="Temporary files have no limit."))
    },
    "Resource Usage / Asynchronous Behavior": {
        "backend_flush_after": integer("0", 0, 256, "8kB"),
        "effective_io_concurrency": integer("1", 0, 1000),
        "maintenance_io_concurrency": integer("10", 0, 1000),
        "max_parallel_maintenance_workers": integer("0", 0, 1024),
        "max_parallel_workers": integer("0", 0, 1024),
        "max_parallel_workers_per_gather": integer("0", 0, 1024),
        "parallel_leader_participation": boolean("on"),
    },
    "Resource Usage / Cost-Based Vacuum Delay": {
        "vacuum_cost_delay": real("0", 0, 100, "ms"),
        "vacuum_cost_limit": integer("200", 1, 10_000),
        "vacuum_cost_page_dirty": integer("20", 0, 10_000),
        "vacuum_cost_page_hit": integer("1", 0, 10_000),
        "vacuum_cost_page_miss": integer("2", 0, 10_000),
    },
    "Client Connection Defaults / Statement Behavior": {
        "default_toast_compression": enum("pglz", "pglz", "lz4"),
        "gin_pending_list_limit": integer("4MB", 64, unit="kB"),
        "temp_tablespaces": only(text(""), "pg_default", reason="There are no tablespaces."),
        "vacuum_failsafe_age": integer("1600000000", 0, 2_100_000_000),
        "vacuum_freeze_min_age": integer("50000000", 0, 1_000_000_000),
        "vacuum_freeze_table_age": integer("150000000", 0, 2_000_000_000),
        "vacuum_multixact_failsafe_age": integer("1600000000", 0, 2_100_000_000),
        "vacuum_multixact_freeze_min_age": integer("5000000", 0, 1_000_000_000),
        "vacuum_multixact_freeze_table_age": integer("150000000", 0, 2_000_000_000),
    },
    "Client Connection Defaults / Other Defaults": {"gin_fuzzy_search_limit": integer("0")},
    "Lock Management": {"deadlock_timeout": integer("1s", 1, unit="ms")},
    "Statistics / Cumulative Query and Index Statistics": {
        "stats_fetch_consistency": enum("none", "none", "cache", "snapshot"),
        "track_counts": privileged(only(boolean("on"), reason="Statistics are always collected.")),
        "track_functions": privileged(only(enum("none", "none", "pl", "all"), reason="Calls are not counted.")),
        "track_io_timing": privileged(only(boolean("off"), reason="Reads and writes are not timed.")),
    },
    "Write-Ahead Log / Settings": {
        "commit_delay": privileged(integer("0", 0, 100_000)),
        "commit_siblings": integer("5", 0, 1000),
        "wal_skip_threshold": integer("2MB", unit="kB"),
    },
}

TUNING: Final[dict[str, Setting]] = {
    name: replace(setting, category=category)
    for category, settings in _BY_CATEGORY.items()
    for name, setting in settings.items()
}
