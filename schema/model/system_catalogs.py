"""The relations of pg_catalog, with their OIDs in PostgreSQL 15."""

from typing import Final

CATALOGS: Final = {
    "pg_aggregate": 2600, "pg_am": 2601, "pg_amop": 2602, "pg_amproc": 2603, "pg_attrdef": 2604, "pg_attribute": 1249,
    "pg_auth_members": 1261, "pg_available_extensions": 12081, "pg_cast": 2605, "pg_class": 1259, "pg_collation": 3456,
    "pg_constraint": 2606, "pg_conversion": 2607, "pg_database": 1262, "pg_db_role_setting": 2964,
    "pg_default_acl": 826, "pg_depend": 2608, "pg_description": 2609, "pg_enum": 3501, "pg_event_trigger": 3466,
    "pg_extension": 3079, "pg_foreign_data_wrapper": 2328, "pg_foreign_server": 1417, "pg_foreign_table": 3118,
    "pg_index": 2610, "pg_indexes": 12043, "pg_inherits": 2611, "pg_init_privs": 3394, "pg_language": 2612,
    "pg_largeobject_metadata": 2995, "pg_matviews": 12038, "pg_namespace": 2615, "pg_opclass": 2616,
    "pg_operator": 2617, "pg_opfamily": 2753, "pg_parameter_acl": 6243, "pg_partitioned_table": 3350,
    "pg_policies": 12018, "pg_policy": 3256, "pg_prepared_xacts": 12090, "pg_proc": 1255, "pg_publication": 6104,
    "pg_publication_namespace": 6237, "pg_publication_rel": 6106, "pg_range": 3541, "pg_rewrite": 2618,
    "pg_roles": 12000, "pg_rules": 12023, "pg_seclabel": 3596, "pg_seclabels": 12099, "pg_sequence": 2224,
    "pg_sequences": 12048, "pg_settings": 12104, "pg_shdescription": 2396, "pg_shseclabel": 3592,
    "pg_statistic_ext": 3381, "pg_subscription": 6100, "pg_tables": 12033, "pg_tablespace": 1213, "pg_transform": 3576,
    "pg_trigger": 2620, "pg_ts_config": 3602, "pg_ts_dict": 3600, "pg_ts_parser": 3601, "pg_ts_template": 3764,
    "pg_ts_config_map": 3603,
    "pg_type": 1247, "pg_user": 12014, "pg_user_mappings": 12327, "pg_views": 12028,
    "pg_authid": 1260, "pg_shadow": 12005, "pg_group": 12010, "pg_available_extension_versions": 12085,
    "pg_stat_all_tables": 12142, "pg_stat_sys_tables": 12152, "pg_stat_user_tables": 12161,
    "pg_statio_all_tables": 12170, "pg_statio_sys_tables": 12175, "pg_statio_user_tables": 12179,
    "pg_stat_all_indexes": 12183, "pg_stat_sys_indexes": 12188, "pg_stat_user_indexes": 12192,
    "pg_statio_all_indexes": 12196, "pg_statio_sys_indexes": 12201, "pg_statio_user_indexes": 12205,
    "pg_statio_all_sequences": 12209, "pg_statio_sys_sequences": 12214, "pg_statio_user_sequences": 12218,
    "pg_stat_xact_all_tables": 12147, "pg_stat_xact_sys_tables": 12157, "pg_stat_xact_user_tables": 12166,
    "pg_stat_user_functions": 12275, "pg_stats": 12053, "pg_user_mapping": 1418, "pg_largeobject": 2613,
    "pg_publication_tables": 12068, "pg_subscription_rel": 6102,
    "pg_locks": 12073, "pg_stat_activity": 12222,
    "pg_stat_database": 12266, "pg_timezone_names": 12126,
}  # fmt: skip
