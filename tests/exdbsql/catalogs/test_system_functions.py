"""System functions, server settings, row counters, and statements whose target is a catalog."""

import psycopg
import pytest

from exdbsql.extensions import system_functions as declarations
from exdbsql.extensions.system_views import VIEWS

OBJECTS = """
    CREATE SCHEMA s; CREATE DOMAIN s.d AS varchar(7) CONSTRAINT positive CHECK (VALUE > '');
    CREATE TABLE s."T" (
        a serial PRIMARY KEY, b s.d, c numeric(9, 2), d interval day to second(3), e time(2), f bit(4), g text[], h date
    );
    CREATE INDEX i ON s."T" (h, c); CREATE INDEX g ON s."T" USING gin (g); CREATE VIEW s.v AS SELECT a FROM s."T";
    CREATE FUNCTION s.f(int, text[], s.d) RETURNS int RETURN 1; CREATE POLICY p ON s."T" USING (true);
    CREATE SEQUENCE s.q START 5"""
TABLE = """'s."T"'::regclass"""
ADDRESSES = [
    *(("table", "{s,T}", "{}"), ("table column", "{s,T,b}", "{}"), ("default value", "{s,T,a}", "{}")),
    *(("view", "{s,v}", "{}"), ("index", "{s,i}", "{}"), ("type", "{s.d}", "{}"), ("schema", "{s}", "{}")),
    *(("function", "{s,f}", "{int,text[],s.d}"), ("policy", "{s,T,p}", "{}"), ("schema", "{absent}", "{}")),
    *(("table constraint", "{s,T,T_pkey}", "{}"), ("domain constraint", "{s.d}", "{positive}")),
]
MODIFIERS = [one.partition("(")[0] for one in declarations.IN_PYTHON["type_modifiers"] if "(oid" in one]
QUERIES = [
    f"""SELECT {", ".join(f"information_schema.{name}(o, m)" for name in MODIFIERS)}
    FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid, information_schema._pg_truetypid(a.*, t.*) o,
        information_schema._pg_truetypmod(a, t) m WHERE attrelid = {TABLE} AND attnum > 0 ORDER BY attnum""",
    *(
        f"""SELECT classid, i.*, a.* FROM pg_get_object_address{one}, pg_identify_object(classid, objid, objsubid) i,
        pg_identify_object_as_address(classid, objid, objsubid) a"""
        for one in ADDRESSES
    ),
    f"SELECT (pg_identify_object('pg_class'::regclass, {TABLE}, 0)).identity",
    "SELECT information_schema._pg_index_position('s.i'::regclass, 3::int2)",
    "SELECT pg_sequence_last_value('s.q'), * FROM pg_sequence_parameters('s.q'::regclass)",
    "SELECT setval('s.q', 9), pg_sequence_last_value('s.q')",
    "SELECT pg_sequence_last_value('s.v')",
    "SELECT gin_clean_pending_list('s.g')",
    "SELECT brin_summarize_new_values('s.g')",
    f"SELECT pg_filenode_relation(0, pg_relation_filenode({TABLE}))::text, pg_relation_filenode('s.v')",
    f"SELECT pg_get_replica_identity_index({TABLE})::text, pg_client_encoding(), mxid_age('0')",
    "SELECT pg_encoding_max_length(n) FROM generate_series(-1, 42) n WHERE n <> 2",
    "SELECT has_type_privilege('public', t, 'usage') FROM unnest('{s.d,s.d[],int,s.v}'::text[]) t",
    "SELECT has_tablespace_privilege('pg_default', 'create'), has_parameter_privilege('public', 'work_mem', 'set')",
    "SELECT has_tablespace_privilege('pg_default', 'usage')",
    "SELECT has_server_privilege('absent', 'usage')",
    "SELECT pg_tablespace_size('pg_default') >= 0, count(*) > 0 FROM pg_tablespace_databases(1663)",
    "SELECT pg_current_wal_lsn() > '0/0', pg_safe_snapshot_blocking_pids(1)",
    "SELECT pg_is_wal_replay_paused()",
    "SELECT count(*) FROM pg_stat_get_backend_idset() b WHERE pg_stat_get_backend_pid(b) = pg_backend_pid()",
    "SELECT state FROM pg_stat_get_activity(NULL) JOIN pg_stat_get_activity(pg_backend_pid()) p USING (pid, state)",
    "SELECT * FROM pg_extension_update_paths('plpgsql')",
    "SELECT version FROM pg_available_extension_versions() WHERE name = 'plpgsql'",
    "SELECT pg_settings_get_flags('port'), pg_settings_get_flags('absent'), pg_column_compression(1)",
    "SELECT set_config('log_statement', 'NONE', false), set_config('wal_sender_timeout', '2000', false)",
    "SELECT pg_encoding_to_char(n), pg_char_to_encoding(lower(pg_encoding_to_char(n))) FROM generate_series(-1, 42) n",
    "SELECT word, catcode FROM pg_get_keywords() WHERE catcode <> 'U' ORDER BY 1",
    """SELECT replace(pg_get_ruledef(oid), pg_get_viewdef(ev_class), ''), pg_get_ruledef(1, true)
    FROM pg_rewrite WHERE ev_class = 's.v'::regclass""",
    "CREATE EXTENSION pg_trgm SCHEMA s",
    """SELECT DISTINCT opcname, pg_opclass_is_visible(oid), pg_opfamily_is_visible(opcfamily), pg_conversion_is_visible(1)
    FROM pg_opclass WHERE opcname IN ('int4_ops', 'gin_trgm_ops') ORDER BY 1""",
    *(
        f"SELECT DISTINCT pg_ts_{kind}_is_visible(oid), pg_ts_{kind}_is_visible(1) FROM pg_ts_{kind}"
        for kind in ("config", "dict", "parser", "template")
    ),
    """SELECT amname, p, pg_indexam_has_property(oid, 'can_' || p)
    FROM pg_am, unnest('{order,unique,multi_col,include,exclude,fly}'::text[]) p ORDER BY 1, 2""",
    """SELECT pg_index_has_property('s.g'::regclass, p), pg_index_column_has_property('s.g'::regclass, 1, p)
    FROM unnest('{asc,orderable,returnable,backward_scan,distance_orderable}'::text[]) p""",
    "SELECT relation::regclass::text, mode, granted FROM pg_locks WHERE pid = pg_backend_pid() AND database > 0",
    "SELECT oid >= 16384 FROM pg_database WHERE datname = current_database()",
    "SET wal_level = logical",
    "CREATE TABLE s.l (LIKE pg_class); INSERT INTO s.l TABLE pg_class; CREATE TABLE s.m (LIKE pg_stat_activity)",
    "SELECT attname, attnotnull FROM pg_attribute WHERE attrelid = 's.l'::regclass AND attnum > 0 ORDER BY attnum",
    "VACUUM ANALYZE pg_am (amname)",
    "COPY pg_roles TO STDOUT",
]


def outcome(con, query):
    try:
        cursor = con.execute(query)
    except psycopg.Error as error:
        return error.sqlstate
    return None if cursor.description is None else cursor.fetchall()


@pytest.mark.sampled
def test_results_are_those_of_postgresql(ours, theirs):
    results = {query: (outcome(ours, query), outcome(theirs, query)) for query in (OBJECTS, *QUERIES)}
    assert results[OBJECTS] == (None, None)
    different = [f"{query}\n{own}\n{other}" for query, (own, other) in results.items() if own != other]
    assert not different, "\n".join(different)


def test_a_node_reports_no_replay(ours):
    """PostgreSQL does the same, unless its last start has followed a crash."""
    assert outcome(ours, "SELECT pg_last_wal_replay_lsn()") == [(None,)]


@pytest.mark.sampled
def test_each_statistics_function_reads_its_view(ours):
    for (prefix, view, key), words in declarations.STATISTICS.items():
        pairs = ((word.partition("=")[0], word.rpartition("=")[2]) for word in words.split())
        equal = " AND ".join(f"{prefix}{name}({key}) IS NOT DISTINCT FROM {column}" for name, column in pairs)
        assert outcome(ours, f"SELECT FROM (TABLE {view} LIMIT 1) v WHERE NOT ({equal})") == []
    for name in VIEWS.keys() - {"pg_timezone_names", "pg_timezone_abbrevs"}:
        assert outcome(ours, f"SELECT (SELECT count(*) FROM {name}()) = count(*) FROM {VIEWS[name]}") == [(True,)]


def test_addresses_are_those_of_the_connection(ours, service):
    ours.execute("CREATE TABLE audit (origin inet DEFAULT inet_client_addr())")
    returned = "host(origin), host(inet_server_addr()), inet_server_port(), current_setting('port')::int"
    expected = "127.0.0.1", "127.0.0.1", service.address.port, service.address.port
    assert outcome(ours, f"INSERT INTO audit DEFAULT VALUES RETURNING {returned}") == [expected]


@pytest.mark.parametrize("n", [2, 50])
def test_row_counters(ours, n):
    of_table = "SELECT n_tup_ins, n_tup_upd, n_tup_del FROM pg_stat_user_tables WHERE relname = 'counted'"
    of_database = (
        "SELECT tup_inserted, tup_updated, tup_deleted FROM pg_stat_database WHERE datname = current_database()"
    )
    ours.execute("CREATE TABLE counted (k int PRIMARY KEY, v int)")
    ours.execute(f"INSERT INTO counted SELECT generate_series(1, {3 * n})")
    ours.execute(f"UPDATE counted SET v = 1 WHERE k > {n}; DELETE FROM counted WHERE k <= {n}")
    ours.execute("ALTER TABLE counted ALTER v TYPE text")
    assert outcome(ours, of_table) == [(3 * n, 2 * n, n)]
    ours.execute("SELECT pg_stat_reset_single_table_counters('counted'::regclass); INSERT INTO counted VALUES (0)")
    assert outcome(ours, of_table) == [(1, 0, 0)]
    ours.execute("DROP TABLE counted")
    assert outcome(ours, of_database) == [(3 * n + 1, 2 * n, n)]
    ours.execute("SELECT pg_stat_reset()")
    assert outcome(ours, of_database) == [(0, 0, 0)]


def test_refusals(ours):
    for statement in (
        *("SET track_activities = off", "SET exit_on_error = on", "SELECT pg_switch_wal()", "COPY pg_am FROM STDIN"),
        *("COMMENT ON TABLE pg_class IS 'x'", "COMMENT ON COLUMN pg_class.oid IS 'x'"),
        "GRANT SELECT ON pg_authid TO PUBLIC",
    ):
        assert outcome(ours, statement) == "0A000", statement


def test_a_restricted_role(ours):
    ours.execute("CREATE SEQUENCE q; CREATE ROLE guest; SET ROLE guest")
    for statement in (
        *("SHOW data_directory", "SELECT current_setting('config_file')", "SET log_statement = 'none'"),
        *("SELECT pg_stat_reset()", "SELECT pg_sequence_last_value('q')", "COPY pg_authid TO STDOUT"),
    ):
        assert outcome(ours, statement) == "42501", statement
    assert outcome(ours, "SELECT name FROM pg_settings WHERE name IN ('data_directory', 'ssl')") == [("ssl",)]
    with ours.cursor().copy("COPY pg_am (amname) TO STDOUT") as copy:
        assert ("btree",) in list(copy.rows())


def test_not_null_as_a_table_constraint(ours):
    ours.execute("CREATE TABLE n (CONSTRAINT x NOT NULL a, a int, b int); ALTER TABLE n ADD NOT NULL b")
    for values in ("NULL, 1", "1, NULL"):
        assert outcome(ours, f"INSERT INTO n VALUES ({values})") == "23502"
    assert outcome(ours, "CREATE TABLE m (a int, NOT NULL b)") == "42703"
