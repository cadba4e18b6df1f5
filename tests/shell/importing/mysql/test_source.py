"""Imports dumps that mariadb-dump 10.11 and mysqldump 9.6 wrote, and small scripts in other styles."""

from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import pytest

import exdbsql
from exdbsql.shell.importing.mysql import script

HERE = Path(__file__).parent
TABLE = "CREATE TABLE t (id int PRIMARY KEY, v text);\n"
NUMBERED = b"CREATE TABLE u (k serial); INSERT INTO u VALUES (NULL), (NULL);"


def complete(statements):
    return f"SET @OLD_SQL_MODE=@@SQL_MODE; {statements} SET SQL_MODE=IFNULL(@OLD_SQL_MODE, '');"


@pytest.fixture(params=["mariadb-dump.sql", "mysqldump.sql"])
def dump(request):
    return (HERE / request.param).read_bytes()


def test_values_and_omissions(importer, dump):
    omissions = importer.load(dump)
    bio = "a\tb\nc\r\\n ' \" ),( NULL; /* 😀 \x1a \\"
    assert importer.rows("SELECT * FROM customer ORDER BY id") == [
        (1, "Zoë", bio, True, "large", datetime(2024, 1, 1, 10, tzinfo=UTC)),
        (2, "adam", None, False, "small", None),
        (3, "NULL", "", True, "it's", None),
    ]
    assert importer.rows("SELECT big, flag, one, bits::text, tags, doc->>'a', born, ratio FROM odd ORDER BY id") == [
        (2**64 - 1, 2, True, "1000100111", "a,b", 'b"c', 1999, 1e-300),
        (0, 0, False, "0000000000", "", None, None, -0.1),
    ]
    assert importer.rows("SELECT clock, span::text, day, raw, nul, padded FROM odd ORDER BY id") == [
        (time(23, 59, 59), "-838:00:01.5", None, b"\0\xff'\\\n\r\x1a\")", b"a\0b", 42),
        (None, "01:00:00", date(2024, 2, 29), b"", b"plain", None),
    ]
    assert importer.rows("SELECT * FROM sales JOIN best USING (name)") == [("Zoë", 2, Decimal("23.48"), 4.5, 2, "2+1")]
    assert omissions.keys() - {'column "odd.doc"', 'view "texts"'} == {
        *('trigger "tidy"', 'event "nightly"', 'procedure "fill"', 'index "words" of "Customer"', 'view "sounds"'),
        *(f'column "{name}"' for name in ("Customer.size", "odd.nul", "odd.day", "odd.padded", "order.id")),
        *('column "odd.born"', "view texts", "view numbers", "view sales"),
    }


def test_definitions_take_effect(importer, dump):
    importer.load(dump)
    rows = importer.rows
    assert rows("INSERT INTO customer (name) VALUES ('0123456789a') RETURNING id, active, size") == [
        (41, True, "small")
    ]
    assert rows('INSERT INTO "order" DEFAULT VALUES RETURNING id, total, placed IS NULL') == [(4, -1.5, False)]
    assert rows("UPDATE customer SET bio = bio WHERE id = 2 RETURNING changed IS NULL") == [(True,)]
    assert rows("UPDATE customer SET bio = 'x' WHERE id = 2 RETURNING changed <= clock_timestamp()") == [(True,)]
    assert rows("SELECT col_description('customer'::regclass, 2)") == [("It's; a name",)]
    for refused in (
        "INSERT INTO customer (name) VALUES ('0123456789b')",
        "UPDATE customer SET size = 'huge'",
        "UPDATE odd SET tags = 'a,c'",
        "UPDATE odd SET big = -1",
        'UPDATE "order" SET quantity = 0',
        'UPDATE "order" SET customer = 99',
    ):
        with pytest.raises(exdbsql.IntegrityError):
            importer.connection.execute(refused)
    importer.connection.execute("DELETE FROM customer")
    assert rows('SELECT id FROM "order"') == [(4,)]


def test_a_truncated_dump_is_refused(importer, dump):
    for end in [*range(1000, len(dump) - 600, 997), dump.index(b"UNLOCK TABLES"), dump.index(b"adam")]:
        with pytest.raises(exdbsql.DataError, match=r"dump.sql, line \d+: the dump is incomplete"):
            importer.load(dump[:end])


@pytest.mark.parametrize(
    ("end", "missing"),
    [
        (b"/*!40101 SET character_set_client = @saved", "closing SET"),
        (b"UNLOCK TABLES", "UNLOCK"),
        (b"-- Final view structure", 'view "best"'),
    ],
)
def test_a_truncated_dump_without_its_head_is_refused(importer, dump, end, missing):
    with pytest.raises(exdbsql.DataError, match=f"the dump is incomplete: .*{missing}"):
        importer.load(dump[dump.index(b"DROP TABLE") : dump.index(end)])


def test_rows_after_the_end_marker_may_be_incomplete(importer):
    assert "no end marker" in importer.load(complete(TABLE) + "INSERT INTO t VALUES (1, '');")["completeness"]


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("SELECT count(*) FROM t GROUP BY {}", "where it groups"),
        ("SELECT DISTINCT {} FROM t", "where it groups"),
        ("SELECT count(DISTINCT {}) FROM t", "where it groups"),
        ("SELECT count(*) OVER (PARTITION BY {}) FROM t", "where it groups"),
        ("SELECT 'a' AS a UNION SELECT {} FROM t", "where it groups"),
        ("SELECT {} AS a FROM t ORDER BY a", "compares or sorts"),
        ("SELECT {} = 'e' FROM t", "compares or sorts"),
    ],
)
def test_views_that_depend_on_a_lost_collation_are_listed(importer, query, reason):
    views = "".join(f"CREATE VIEW {name} AS {query.format(name)};" for name in ("loose", "exact"))
    dump = f"CREATE TABLE t (loose text, exact text COLLATE utf8mb4_bin); {views}"
    assert list(importer.load(dump)) == ["completeness"]
    omissions = importer.load(dump, if_exists="replace", collation="C")
    assert reason in omissions['view "loose"']
    assert 'view "exact"' not in omissions
    assert importer.rows("SELECT * FROM loose") == importer.rows("SELECT * FROM exact")


@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        ("length(s)", "as UTF-8"),
        ("n / 3 * 3", "unrounded quotients"),
        ("b = '0011'", "bits or bytes"),
        ("s = _binary'a'", "binary strings"),
        ("group_concat(n ORDER BY 1)", "by a position"),
        ("group_concat(DISTINCT s ORDER BY n)", "by its first sort key"),
    ],
)
def test_views_that_could_give_other_answers_are_listed(importer, expression, reason):
    dump = f"CREATE TABLE t (s text, n int, b bit(4)) CHARSET latin1; CREATE VIEW v AS SELECT {expression} FROM t;"
    assert reason in importer.load(dump)['view "v"']


@pytest.mark.parametrize(
    "join",
    [
        "JOIN t b ON a.id = b.n",
        "JOIN t b ON a.n = b.id OR b.n = 1",
        "RIGHT JOIN t b ON a.n = b.id",
        "LEFT JOIN t b ON a.n = b.id AND c.n = 1",
    ],
)
def test_a_view_with_a_column_that_varies_within_a_group_is_refused(importer, join):
    view = f"CREATE VIEW v AS SELECT b.n FROM t c JOIN t a {join} GROUP BY a.id;"
    assert "GROUP BY" in importer.load(f"CREATE TABLE t (id int PRIMARY KEY, n int); {view}")['view "v"']


def test_a_trigger_that_would_have_run_for_the_rows_is_listed(importer):
    trigger, row = "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.id = 2;", "INSERT INTO t VALUES (1, '');"
    assert 'trigger "g" did not run for its rows' in importer.load(TABLE + trigger + row)['table "t"']
    assert importer.rows("SELECT id FROM t") == [(1,)]


def test_a_dropped_trigger_does_not_concern_the_rows(importer):
    trigger, row = "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.id = 2;", "INSERT INTO t VALUES (1, '');"
    assert 'table "t"' not in importer.load(f"{TABLE}{trigger} DROP TRIGGER g; {row}{trigger}")


@pytest.mark.parametrize(
    "statement",
    [
        "CALL p();",
        "EXECUTE s;",
        "source other.sql ;",
        "source other.sql",
        "\\. other.sql",
        "SELECT f();",
        "SET @a = `f`();",
        "WITH a AS (SELECT 1) SELECT * FROM a;",
    ],
)
def test_calls_and_other_files_are_listed(importer, statement):
    function = "CREATE FUNCTION f() RETURNS int RETURN 1;"
    omissions = importer.load(f"{TABLE}{function} {statement}\nINSERT INTO t VALUES (1, '');")
    assert omissions["line 2"] == f"not run: {statement.rstrip('; ')}"
    assert importer.rows("SELECT id FROM t") == [(1,)]


def test_a_dropped_database_loses_its_tables(importer):
    start = "DROP DATABASE IF EXISTS d; CREATE DATABASE d; USE d;"
    importer.load(f"{start}{TABLE}INSERT INTO t VALUES (1, ''); {start}{TABLE}INSERT INTO t SET id = 2;")
    assert importer.rows("SELECT * FROM t") == [(2, None)]


def test_a_renamed_table_keeps_its_rows_and_references(importer):
    omissions = importer.load(f"""RENAME TABLE t TO backup; {TABLE} INSERT INTO t VALUES (1, 'a');
        CREATE TABLE c (k int, FOREIGN KEY (k) REFERENCES t (id) ON DELETE CASCADE); INSERT INTO c VALUES (1);
        CREATE VIEW v AS SELECT k FROM c; RENAME TABLE t TO u, absent TO x, v TO w;""")
    assert omissions["line 4"] == "not run: RENAME TABLE absent TO x"
    assert omissions["line 1"] == "not run: RENAME TABLE t TO backup"
    assert importer.rows("TABLE w") == [(1,)]
    assert importer.rows("DELETE FROM u RETURNING *") == [(1, "a")]
    assert importer.rows("TABLE w") == []


@pytest.mark.parametrize(
    "statements",
    [
        "CREATE TABLE u (id int) SELECT id FROM t;",
        "INSERT INTO t VALUES (2, ''); CREATE TABLE u (id int) AS SELECT id FROM t WHERE 1 = 0; TRUNCATE t;",
        "CREATE TABLE u (id int) SELECT max(id) AS id FROM t; DROP TABLE u;",
        "CREATE TABLE u (id int) SELECT max(id) AS id FROM t; TRUNCATE u;",
        "CREATE TABLE u (id int) SELECT id FROM t WHERE id > 5 ORDER BY v;",
        "ALTER TABLE t DROP PARTITION p;",
        "CREATE SEQUENCE s; ALTER SEQUENCE s RESTART 5;",
        "SET STATEMENT max_statement_time = 9 FOR SELECT 1;",
        "XA START 'x'; XA END 'x'; XA COMMIT 'x' ONE PHASE;",
    ],
)
def test_statements_that_leave_no_rows_stop_nothing(importer, statements):
    importer.load(f"{TABLE}{statements} INSERT INTO t VALUES (1, 'a');")
    assert importer.rows("TABLE t") == [(1, "a")]


@pytest.mark.parametrize(("selected", "row"), [("t.`id`", (3, 2)), ("*", (2, 3)), ("v, 1 AS ID", (3, 2))])
def test_the_columns_of_an_empty_query_come_last(importer, selected, row):
    importer.load(f"{TABLE}CREATE TABLE u (id int, z int, v int) SELECT {selected} FROM t; INSERT u VALUES (1, 2, 3);")
    assert importer.rows("SELECT z, id, v FROM u") == [(1, *row)]


def test_rows_that_mysql_would_skip_stop_the_import(importer):
    with pytest.raises(exdbsql.IntegrityError, match="line 1: INSERT IGNORE INTO t needs the index"):
        importer.load("CREATE TABLE t (k int UNIQUE); INSERT IGNORE INTO t VALUES (1), (1);")


def test_rows_that_alter_ignore_would_delete_stop_the_import(importer):
    with pytest.raises(exdbsql.IntegrityError, match="line 1: ALTER IGNORE TABLE t needs the index"):
        importer.load("CREATE TABLE t (k int); INSERT INTO t VALUES (1), (1); ALTER IGNORE TABLE t ADD UNIQUE (k);")


def test_numbers_keep_their_values(importer):
    omissions = importer.load("""
        CREATE TABLE t (f float(10,2), n int, g tinyint(1) AS (n + 1), h int AS (n / 3 * 3));
        INSERT INTO t (f, n) VALUES (1234567.88, 1);
    """)
    assert importer.rows("SELECT f, g FROM t") == [(1234567.88, 2)]
    assert omissions.keys() == {'column "t.f"', 'column "t.h"', "completeness"}


def test_rows_and_comments_span_blocks(importer, monkeypatch):
    monkeypatch.setattr(script, "BLOCK_BYTES", 7)
    rows = [(n, "');\n" * (n * 37 % 900)) for n in range(200)]
    values = ", -- next\n".join("({}, '{}')".format(n, text.replace("'", "''")) for n, text in rows)
    importer.load(f"{TABLE}/* {'; ' * 3000} */ INSERT /* ; */ INTO t VALUES {values};")
    assert importer.rows("SELECT * FROM t ORDER BY id") == rows


def test_keys_follow_the_rows_as_in_phpmyadmin(importer):
    omissions = importer.load("""
        SET time_zone = "+02:00";
        START TRANSACTION;
        CREATE TABLE `t` (`id` int(11) NOT NULL, `up` int(11), `at` timestamp NULL) ENGINE=InnoDB;
        INSERT INTO `t` (`id`, `up`, `at`) VALUES
        (0x31, NULL, '2024-01-01 02:00:00');
        CREATE TABLE `v` (`id` int(11));
        DROP TABLE IF EXISTS `v`;
        CREATE ALGORITHM=UNDEFINED DEFINER=`a`@`%` SQL SECURITY DEFINER VIEW `v` AS SELECT `id`, `at` FROM `t` ;
        ALTER TABLE `t` ADD PRIMARY KEY (`id`), ADD KEY `up` (`up`) USING BTREE;
        ALTER TABLE `t` MODIFY `id` int(11) NOT NULL AUTO_INCREMENT, AUTO_INCREMENT=70;
        ALTER TABLE `t` ADD CONSTRAINT `f` FOREIGN KEY (`up`) REFERENCES `t` (`id`);
        COMMIT;
    """)
    assert list(omissions) == ["completeness"]
    assert importer.rows("SELECT * FROM v") == [(49, datetime(2024, 1, 1, tzinfo=UTC))]
    assert importer.rows("INSERT INTO t (up) VALUES (49) RETURNING id") == [(70,)]


@pytest.mark.parametrize(
    ("head", "codec", "option"),
    [
        ("/*!40101 SET NAMES latin1 */;", "cp1252", None),
        ("", "cp1252", "cp1252"),
        ("", "utf-16", None),
        ("", "utf-8-sig", None),
    ],
)
def test_encodings(importer, head, codec, option):
    importer.load(f"{head}{TABLE}INSERT INTO t VALUES (1,'é€');".encode(codec), encoding=option)
    assert importer.rows("SELECT v FROM t") == [("é€",)]


def test_names_that_collide_or_are_too_long_are_changed(importer):
    omissions = importer.load(f"CREATE TABLE T (a int); CREATE TABLE t (xmin int, `{'é' * 40}` int);")
    assert importer.rows(f"SELECT xmin_2, {'é' * 31} FROM t_2") == []
    assert len(omissions.keys() - {"completeness"}) == 3


def test_case_and_types_can_be_chosen(importer):
    dump = "CREATE TABLE T (Born date); INSERT INTO T VALUES ('1999-00-00'); CREATE VIEW V AS SELECT Born FROM T;"
    with pytest.raises(exdbsql.ProgrammingError, match='no column "died"'):
        importer.load(dump, types={"died": "text"})
    importer.load(dump, keep_case=True, types={"t.born": "text"})
    assert importer.rows('SELECT "Born" FROM "V"') == [("1999-00-00",)]


def test_skipped_statements_and_unknown_clauses_are_listed(importer):
    dump = "EXECUTE s;\nCREATE TABLE t (a int) /*!50100 PARTITION BY HASH (a) */;\nDROP INDEX i ON t;"
    assert importer.load(complete(dump)) == {
        "line 3": "not run: DROP INDEX i ON t",
        "line 1": "not run: EXECUTE s",
        'table "t"': "PARTITION BY HASH (a) is left out",
    }


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        (b"INSERT INTO t VALUES (1,'a'),\n('x','b');", r"line 3.*\bid\b"),
        (b"INSERT INTO t VALUES (1,'a'),\n(2,'\xe9');", '(?s)line 3, column "v".*--encoding cp1252'),
        (b"INSERT INTO t VALUES (1,'a'),\n(2);", "line 3: expected a row of 2 constants, but found 1"),
        (b"INSERT INTO t VALUES (1,'a'),\n(2,password('a'));", 'line 3: column "v".*function password'),
        (b"INSERT INTO t VALUES (1,(SELECT count(*) FROM t));", "has a subquery"),
        (b"INSERT INTO t VALUES (1,ST_GeomFromText('POINT(1)'));", "only for valid constants"),
        (b"INSERT INTO t VALUES (1,str_to_date('31.02.2024', '%d.%m.%Y'));", "only for valid constants"),
        (b"INSERT INTO t VALUES (1,unhex('x'));", "line 2.*cannot compute unhex"),
        (b"INSERT INTO t VALUES (1,@a);", "cannot compute @a"),
        (b"INSERT INTO t VALUES (1,);", "line 2"),
        (b"INSERT INTO t VALUES (1,'a') ON DUPLICATE KEY UPDATE v = 1;", "only rows of constants"),
        (b"INSERT INTO t SELECT 1, 2;", "only rows of constants"),
        (b"INSERT INTO t (w) VALUES (1);", 'no column "w"'),
        (b"INSERT INTO u VALUES (1);", "does not define that table"),
        (b"DELETE FROM t;", "line 2: DELETE FROM t cannot be imported"),
        (b"WITH a AS (SELECT 1) DELETE FROM t;", "DELETE FROM t cannot"),
        (b"SET auto_increment_increment = 2;" + NUMBERED, "under SET auto_increment_increment cannot"),
        (b"SET @@local.auto_increment_increment = 2;" + NUMBERED, "under SET auto_increment_increment cannot"),
        (b"SET auto_increment_increment = 1 + 1;" + NUMBERED, "SET auto_increment_increment = 1 . 1 cannot"),
        (b"INSERT INTO t VALUES (2,''), (1,''); ALTER TABLE t ADD k int AUTO_INCREMENT, ADD KEY (k);", "another key"),
        (b"CREATE TABLE u (k int(5) ZEROFILL); INSERT INTO u VALUES (1); ALTER TABLE u MODIFY k text;", "ZEROFILL"),
        (b"SET insert_id = 7;" + NUMBERED, "under SET insert_id cannot"),
        (b"CREATE TABLE u (k int); RENAME TABLE t TO u;", '"u" already exists'),
        (b"INSERT INTO t VALUES (1,''); ALTER TABLE t TRUNCATE PARTITION p;", "TRUNCATE PARTITION p cannot"),
        (b"XA START 'x'; XA END 'x'; XA ROLLBACK 'x';", "XA ROLLBACK cannot"),
        (b"XA START 'x'; INSERT INTO t VALUES (1,'');", "its last XA COMMIT"),
        (b"SET STATEMENT sql_mode = '' FOR DELETE FROM t;", "SET STATEMENT"),
        (b"CREATE TABLE u (k float); INSERT INTO u VALUES (0.1); ALTER TABLE u MODIFY k double;", "float to double"),
        (b"CREATE TABLE u (k date); INSERT INTO u VALUES (240304); ALTER TABLE u MODIFY k text;", "date to text"),
        (b"CREATE TABLE u (k int) SELECT count(*) AS k FROM t;", "CREATE TABLE u ... SELECT cannot"),
        (b"CREATE TABLE u (k int) AS VALUES (1);", "CREATE TABLE u ... SELECT cannot"),
        (b"ALTER TABLE t CHANGE v id int;", "CHANGE v id int cannot"),
        (b"ALTER TABLE t MODIFY w int;", 'no column "w"'),
        (b"INSERT INTO t VALUES (1,''); CREATE TABLE u (k int) SELECT id FROM t;", "CREATE TABLE u ... SELECT cannot"),
        (b"INSERT INTO t VALUES (1.5,''); ALTER TABLE t MODIFY id double;", 'column "t.id" .int to double'),
        (b"INSERT INTO t VALUES (0,''); ALTER TABLE t MODIFY id int AUTO_INCREMENT;", "needs NO_AUTO_VALUE_ON_ZERO"),
        (b"INSERT INTO t SET id = 1 ON DUPLICATE KEY UPDATE v = 1;", "only rows of constants"),
        (b"INSERT INTO t SET id = 1,\nv = '';\nINSERT INTO t SET id = 'x';", "line 4"),
        (b"START TRANSACTION; INSERT INTO t VALUES (1,'a');", "incomplete: its last COMMIT"),
        (b"DROP TABLE t;", "the dump has no tables"),
        (b"SET NAMES sjis; INSERT INTO t VALUES (1,'');", '"sjis" is not supported'),
    ],
)
def test_errors_name_their_cause(importer, statement, message):
    with pytest.raises(exdbsql.DataError, match=message):
        importer.load(TABLE.encode() + statement)


def test_escapes_have_the_meaning_of_mysql(importer):
    texts = {
        r"'\'\"\\N\n\r'": "'\"\\N\n\r",
        r"'\N'": "N",
        r"'\x41\1\v'": "x411v",
        r"'\%\b\t'": "\\%\b\t",
        '"a""b\'\'"': "a\"b''",
        "'NULL'": "NULL",
        "'\ufeff'": "\ufeff",
        "0x41": "A",
        "null": None,
    }
    columns = ", ".join(f"c{n} text" for n in range(len(texts)))
    importer.load(f"CREATE TABLE t ({columns}, z char(0)); INSERT INTO t VALUES ({','.join(texts)}, '');")
    assert importer.rows("SELECT * FROM t") == [(*texts.values(), "")]
