"""Compares imports with a running MariaDB, if one is installed."""

import getpass
import random
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

HERE = Path(__file__).parent
PROGRAMS = ("mariadb-install-db", "mariadbd", "mariadb", "mariadb-dump")
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason="needs MariaDB")]


@pytest.fixture(scope="module")
def run():
    """Starts a server with the database shop, and returns a function that runs a client program."""
    with tempfile.TemporaryDirectory() as folder:
        socket = Path(folder, "socket")
        flags = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}", f"--user={getpass.getuser()}"]

        def client(program, *arguments, sql=""):
            command = [program, "--no-defaults", f"--socket={socket}", "--default-character-set=utf8mb4", *arguments]
            return subprocess.run(command, input=sql.encode(), stdout=subprocess.PIPE, check=True).stdout

        subprocess.run(["mariadb-install-db", *flags], capture_output=True, check=True)
        with subprocess.Popen(["mariadbd", *flags, "--skip-networking", f"--socket={socket}"]) as server:
            try:
                while not socket.exists() and server.poll() is None:
                    time.sleep(0.1)
                shop = (HERE / "shop.sql").read_text("utf-8")
                client("mariadb", "--wait", sql=f"CREATE DATABASE shop; USE shop;\n{shop}")
                yield client
            finally:
                server.kill()


def contents(importer):
    return [importer.rows(f'SELECT * FROM "{name}" ORDER BY 1') for name in ("customer", "order", "odd", "numbers")]


@pytest.mark.parametrize(
    "flags",
    [
        "--hex-blob --complete-insert --replace",
        "--compact --skip-extended-insert --insert-ignore",
        "--compatible=ansi",
        "--skip-quote-names --no-autocommit --databases",
    ],
)
def test_options_of_the_dump_do_not_change_the_rows(importer, run, flags):
    importer.load((HERE / "mariadb-dump.sql").read_bytes())
    expected = contents(importer)
    omissions = importer.load(run("mariadb-dump", *flags.split(), "shop"), if_exists="replace")
    assert ("completeness" in omissions) == ("--compact" in flags)
    assert contents(importer) == expected


@pytest.mark.parametrize("flag", ["--complete-insert", "--hex-blob"])
def test_rows_without_definitions(importer, run, flag):
    importer.load(run("mariadb-dump", "shop", "odd"))
    expected = importer.rows("DELETE FROM odd RETURNING *")
    importer.load(run("mariadb-dump", "--no-create-info", flag, "shop", "odd"), append=True)
    assert importer.rows("SELECT * FROM odd ORDER BY id") == sorted(expected)


def test_databases_become_schemas(importer, run):
    sql = """
        CREATE DATABASE a; CREATE DATABASE b; CREATE SEQUENCE a.s START 5 INCREMENT 2 NOCACHE;
        CREATE TABLE a.t (id int PRIMARY KEY DEFAULT nextval(a.s)); INSERT INTO a.t VALUES ();
        CREATE TABLE b.t (id int, FOREIGN KEY (id) REFERENCES a.t (id)); INSERT INTO b.t VALUES (5), (5);
        CREATE VIEW b.v AS SELECT a.t.id FROM a.t JOIN b.t ON a.t.id = b.t.id;
    """
    run("mariadb", sql=sql)
    assert list(importer.load(run("mariadb-dump", "--databases", "b", "a", "mysql"))) == ['database "mysql"']
    assert importer.rows("SELECT * FROM b.v") == [(5,), (5,)]
    assert importer.rows("INSERT INTO a.t DEFAULT VALUES RETURNING id") == [(7,)]


def printed(value):
    return "NULL" if value is None else str(int(value) if isinstance(value, bool) else value)


def test_views_give_the_same_answers(importer, run):
    script = (HERE / "views.sql").read_text("utf-8")
    views = run("mariadb", "-N", sql=f"CREATE DATABASE views; USE views;\n{script} SHOW TABLES").decode().split()
    importer.load(run("mariadb-dump", "views"))
    assert len(views) == script.count("CREATE ")
    for view in views:
        expected = run("mariadb", "-N", "--raw", "views", sql=f"SELECT * FROM {view}").decode().splitlines()
        found = ["\t".join(map(printed, row)) for row in importer.rows(f"SELECT * FROM {view}")]
        assert sorted(found) == sorted(expected), view


def test_generated_values_and_defaults_are_the_same(importer, run):
    sql = """
        CREATE DATABASE computed; USE computed;
        CREATE TABLE t (id int, z int(5) zerofill, f float, label text AS (concat('A', z)) STORED,
          half double AS (f / 2) STORED, tax double(9,2) AS (id * 1.077) STORED,
          state enum('new', 'paid') NOT NULL, stamp varchar(30) DEFAULT now());
        INSERT INTO t (id, z, f) VALUES (1, 42, 1234567);
    """
    run("mariadb", sql=sql)
    importer.load(run("mariadb-dump", "computed"))
    for query in ("SELECT label, half, tax FROM t", "INSERT INTO t (id) VALUES (2) RETURNING state, length(stamp)"):
        (row,) = importer.rows(query)
        assert list(map(printed, row)) == run("mariadb", "-N", "computed", sql=query).decode().split()


def random_text(rng):
    return "".join(
        rng.choices([*"a'\"\\\n\r\t ,;()%_é😀\x1a\ufeff", "/*!50705 ", "*/", "-- ", "NULL"], k=rng.randrange(9))
    )


def random_date(rng, clock=()):
    year, *rest = rng.randint(1971, 2037), rng.randint(1, 12), rng.randint(1, 28), *map(rng.randrange, clock)
    year, mark = str(year)[rng.choice([0, 2]) :], rng.choice("-/.^")
    digits = year + "".join(f"{part:02}" for part in rest)
    written = f"{year}{mark}{rest[0]}{mark}{rest[1]} {':'.join(map(str, rest[2:]))}".strip()
    return rng.choice([f"'{written}'", f"N'{written}'", f"'{digits}'", digits if digits[0] != "0" else "NULL"])


def one_of(constants):
    return lambda rng: rng.choice(constants.split("|"))


CONSTANTS = {
    "date DEFAULT '03-04-05'": random_date,
    "datetime": lambda rng: random_date(rng, (24, 60, 60)),
    "time": one_of("1112|'1112'|'11:12'|5|'8:3:2'|101112"),
    "time DEFAULT 12": one_of("-1112|'2 10:00'|1001112|'24:00:00'|'-1 01:02:03'"),
    "year": one_of("1|69|70|'0'|'00'|'99'|2155"),
    "text": lambda rng: "'" + random_text(rng).replace("\\", "\\\\").replace("'", "''") + "'",
    "mediumtext": lambda rng: f"_utf8mb4 x'{random_text(rng).encode().hex()}'",
    "nvarchar(9) DEFAULT N'é'": one_of("N'ü'|_latin1'é'|_latin1 0xE9|007|+1.50|.5|-0|1.|TRUE|0b1000001|'a '"),
    "national char(4)": one_of("'a  '|' a'|''"),
    "binary(3)": one_of("'a'|0x00|012|_binary 'é'|''"),
    "blob": lambda rng: f"x'{rng.randbytes(rng.randrange(30)).hex()}'",
    "enum('2', '1', 'Ab')": one_of("1|'1'|2|'3'|'aB'|'Ab '"),
    "set('b', 'a', '1')": one_of("'a,b'|'A,a'|1|'1'|7|0|''"),
    "dec(30,5) DEFAULT .5": lambda rng: f"{rng.randint(-(10**24), 10**24)}.{rng.randrange(10**7)}",
    "numeric": one_of("1.5|-2.5|'7'|1e3"),
    "int8 unsigned": lambda rng: str(rng.getrandbits(64)),
}


@pytest.mark.parametrize("seed", range(4))
def test_random_scripts_and_their_dumps_give_the_values_of_mariadb(importer, run, seed):
    rng, kinds = random.Random(seed), {f"c{at}": kind for at, kind in enumerate(CONSTANTS)}
    script = f"CREATE TABLE t (id serial, {', '.join(map(' '.join, kinds.items()))}) CHARSET utf8mb4 AUTO_INCREMENT 5;"
    for _ in range(60):
        names = rng.sample(list(kinds), rng.randint(1, len(kinds)))
        forms = rng.choices(["{}", "NULL", "default", "/*!40101 {}*/", "{} /* ') */"], [9, 1, 1, 1, 1], k=len(names))
        values = [form.format(CONSTANTS[kinds[name]](rng)) for form, name in zip(forms, names, strict=True)]
        script += f"\nINSERT INTO t ({', '.join(names)}) VALUES ({', '.join(values)}) -- it's\n;"
    run("mariadb", "--binary-mode", sql=f"CREATE OR REPLACE DATABASE r; USE r; {script}")
    query = f"SELECT id, {', '.join(f'hex(concat({name}))' for name in kinds)} FROM t ORDER BY id"
    expected = run("mariadb", "-N", "r", sql=query).decode().splitlines()
    raw = [name if kind.startswith("b") else f"convert_to({name}::text, 'UTF8')" for name, kind in kinds.items()]
    shown = ", ".join(f"upper(encode({each}, 'hex'))" for each in raw)
    flag = ["--opt", "--hex-blob", "--compact", "--skip-extended-insert"][seed]
    for dump in (script, run("mariadb-dump", flag, "r")):
        importer.load(dump, if_exists="replace")
        rows = importer.rows(f"SELECT id, {shown} FROM t ORDER BY id")
        for row, line in zip(rows, expected, strict=True):
            assert list(map(printed, row)) == line.split("\t")


@pytest.mark.parametrize(("places", "differs"), [(2, False), (8, False), (9, True), (20, True)])
def test_a_generated_quotient_keeps_its_digits(importer, run, places, differs):
    script = f"CREATE TABLE t (a bigint, q decimal(50,{places}) AS (a / 3)); INSERT INTO t (a) VALUES (2), ({10**18});"
    query = "SELECT q FROM t ORDER BY a"
    expected = run("mariadb", "-N", sql=f"CREATE OR REPLACE DATABASE q; USE q; {script} {query}").decode().split()
    assert ("digits can differ" in str(importer.load(script))) == differs
    assert ("not generated" in str(importer.load(run("mariadb-dump", "q"), if_exists="replace"))) == differs
    assert [str(q) for (q,) in importer.rows(query)] == expected


EXPRESSIONS = {
    "text": [
        *("concat('a,(', 1, \"')\")", "upper('é')", "lpad(7, 3, '0')", "rpad('abc', 2, '-')", "md5('a')", "sha1('é')"),
        *(
            "SHA2('a', 256)",
            "ifnull(NULL, 'b')",
            "if(1 > 2, 'a', 'b')",
            "replace('a.b', '.', '\\\\')",
            "('a')",
            "1 + 2",
        ),
        *("concat('a', NULL)", "date_format('2024-03-04', '%d.%m.%Y')", "concat(_utf8mb4'é', N'a')", "'a' 'b'"),
    ],
    "varchar(9)": ["CONVERT('a' USING utf8)", "CAST(1 + 1 AS CHAR)", 'left("xy", 1)', "trim(' a ')"],
    "decimal(18,6)": [
        "CAST('1.5' AS DECIMAL(4,2))",
        "1/3",
        "-(2 * 1.5)",
        "round(2.345, 2)",
        "unix_timestamp('2024-03-04 05:06:07')",
    ],
    "bigint": ["inet_aton('10.0.0.1')", "7 DIV 2", "floor(rand())", "datediff('2024-03-01', '2024-02-01')", "1 = 1"],
    "datetime": [
        *("str_to_date('4/3/2024 5:06 PM', '%e/%c/%Y %l:%i %p')", "STR_TO_DATE('04-Mar-69', '%d-%b-%y')"),
        *("date_add('2024-01-31', INTERVAL 1 MONTH)", "adddate('2024-01-31', 2)", "from_unixtime(86400)"),
        *("DATE_SUB('2024-01-01 00:00:00', INTERVAL 90 MINUTE)", "DATE '2024-03-04'", "last_day('2024-02-04')"),
        *("TIMESTAMP '2024-03-04 05:06:07'", "CAST('2024-03-04 05:06:07' AS DATETIME)", "timestamp('2024-03-04')"),
    ],
    "blob": ["unhex('ABC')", "from_base64('YWI=')"],
    "json": ["json_object('a', 1.5, 'b', json_array('x', NULL, true))"],
    "geometry": [
        *("POINT(1, -2.5)", "ST_GeomFromText('point(3 4)', 4326)", "GeomFromText('LINESTRING(0 0,1e2 1)')"),
        *("ST_PolygonFromText('POLYGON((0 0,0 1,1 1,0 0))')", "ST_GeomFromText('MULTIPOINT(1 1, 2 2)')"),
        "ST_GeomFromText('GEOMETRYCOLLECTION(POINT(1 1),MULTIPOLYGON(((0 0,0 1,1 1,0 0))))')",
    ],
}


def test_expressions_in_rows_have_the_values_of_the_server(importer, run):
    script = "SET time_zone = '+00:00';\n"
    for at, (kind, values) in enumerate(EXPRESSIONS.items()):
        rows = ", ".join(f"({n}, {value})" for n, value in enumerate(values))
        script += f"CREATE TABLE t{at} (n int, v {kind}) CHARSET utf8mb4; INSERT INTO t{at} VALUES {rows};\n"
    run("mariadb", sql=f"CREATE DATABASE evaluated; USE evaluated; {script}")
    results = []
    for source in (script, run("mariadb-dump", "--hex-blob", "evaluated")):
        importer.load(source, if_exists="replace")
        results.append([importer.rows(f"SELECT * FROM t{at} ORDER BY n") for at in range(len(EXPRESSIONS))])
    assert results[0] == results[1]


ALTERATIONS = (HERE / "altering.sql").read_text("utf-8").split("\n\n")[1:]


@pytest.mark.parametrize("statements", ALTERATIONS, ids=range(len(ALTERATIONS)))
def test_statements_take_effect_in_their_order(importer, run, statements):
    script = f"""CREATE TABLE t (id int PRIMARY KEY, s varchar(9) DEFAULT 'old', k int) CHARSET utf8mb4;
        INSERT INTO t (id) VALUES (1); INSERT INTO t VALUES (2, DEFAULT, 7); {statements}"""
    expected = run("mariadb", "-N", sql=f"CREATE OR REPLACE DATABASE o; USE o; {script} SELECT * FROM t")
    assert "left out" not in str(importer.load(script))
    found = ["\t".join(map(printed, row)) for row in importer.rows("SELECT * FROM t")]
    assert sorted(found) == sorted(expected.decode().splitlines())


@pytest.mark.parametrize(
    "collation",
    ["utf8mb4_general_ci", "utf8mb4_unicode_ci", "utf8mb4_unicode_nopad_ci", "latin1_swedish_ci", "latin1_general_ci"],
)
def test_text_compares_as_in_the_server(importer, run, collation):
    rng = random.Random(collation)
    words = ["".join(rng.choices("aAäÄeéÉzZ1 ", k=rng.randint(1, 3))) for _ in range(60)]
    rows = ", ".join(f"({at}, '{word}')" for at, word in enumerate(words))
    table = f"CREATE TABLE t (n int, v varchar(9) COLLATE {collation}); INSERT INTO t VALUES {rows};"
    run("mariadb", sql=f"CREATE OR REPLACE DATABASE c; USE c; {table}")
    assert importer.load(run("mariadb-dump", "c")) == {}
    for query in (
        "SELECT a.n, b.n FROM t a JOIN t b ON a.v = b.v ORDER BY 1, 2",
        "SELECT a.n, b.n FROM t a JOIN t b ON a.v LIKE concat('%', b.v) ORDER BY 1, 2",
        "SELECT min(n), count(*) FROM t GROUP BY v ORDER BY 1",
    ):
        expected = run("mariadb", "-N", "c", sql=query).decode().splitlines()
        assert ["\t".join(map(printed, row)) for row in importer.rows(query)] == expected
