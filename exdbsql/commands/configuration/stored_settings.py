"""Checks the settings that ALTER ROLE and ALTER DATABASE store.

Every node reads a stored setting at each login. A node of feature level 1 refuses the login if it does not know the name
or the spelling of the value, so such a setting needs level 2.
"""

import re
from typing import Final

from exdbsql.cluster.features import LEVEL_2_DDL
from exdbsql.commands.configuration.setting_definitions import find_setting
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.configuration.tuning_settings import TUNING
from exdbsql.commands.context import CommandDatabase, CommandSession

_TUNING_NAMES: Final = """
    constraint_exclusion cursor_tuple_fraction deadlock_timeout default_statistics_target default_toast_compression
    effective_cache_size enable_bitmapscan enable_hashagg enable_hashjoin enable_indexonlyscan enable_indexscan
    enable_material enable_mergejoin enable_nestloop enable_seqscan enable_sort from_collapse_limit geqo jit
    join_collapse_limit maintenance_work_mem max_parallel_maintenance_workers max_parallel_workers_per_gather
    plan_cache_mode random_page_cost seq_page_cost temp_buffers
"""
_TUNING_OF_LEVEL_1: Final = frozenset(_TUNING_NAMES.split())
_QUANTITY_OF_LEVEL_1: Final = re.compile(r"-1|\s*[0-9]+(\.[0-9]+)?\s*(ms|s|min|h|d|[MGT]B)?\s*|[0-9]{1,9} ?kB")
_NUMBER_OF_LEVEL_1: Final = re.compile(r"[0-9]+(\.[0-9]*)?")
_TRUTH_OF_LEVEL_1: Final = ("on", "true", "yes", "1", "t", "y", "off", "false", "no", "0", "f", "n")


def check_stored_setting(session: CommandSession, database: CommandDatabase, name: str, value: str | None) -> None:
    """Raise the errors of SET, and 0A000 if a member of the cluster could not read the setting."""
    if find_setting(name).is_privileged:
        session.require_superuser(f"set {name}")
    Settings().set(name, value)
    if value is not None and not _level_1_reads(name, value):
        database.require_level(LEVEL_2_DDL, f'the stored setting {name} = "{value}"')


def _level_1_reads(name: str, value: str) -> bool:
    setting, word = find_setting(name), value.lower()
    if name in TUNING and name not in _TUNING_OF_LEVEL_1:
        return False
    if setting.bounds is not None:
        return (_QUANTITY_OF_LEVEL_1 if setting.unit else _NUMBER_OF_LEVEL_1).fullmatch(value) is not None
    if setting.type_name == "bool":
        return word in _TRUTH_OF_LEVEL_1
    if name == "synchronous_commit":
        return word not in ("yes", "no", "1", "0")
    if name == "session_replication_role":
        return word != "replica"
    if name == "constraint_exclusion":
        return word in (setting.choices or ())
    return name != "bytea_output" or word == "hex"
