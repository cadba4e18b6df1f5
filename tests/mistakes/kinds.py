"""The mistakes. Each takes a `Scene`, and may raise one of the `REFUSALS`."""

import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from math import exp, log

import psycopg

import exdbsql as exdb

MB = 2**20
REFUSALS = {"53200", "54000", "54001", "57014", "72000", "22P04"}
ERRORS = (psycopg.Error, exdb.Error)
SCHEMA = """
    CREATE TABLE blob (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, body text, data bytea, document jsonb);
    CREATE TABLE job (id bigint PRIMARY KEY, state bigint, body text);
    CREATE INDEX ON job (state);
    CREATE TABLE fact (id int PRIMARY KEY, a int, b int, c int, d int, e int, f int, g int, h int, i int, j int, k int, l int);
    INSERT INTO fact (id) VALUES (0)
"""
KINDS = {}


def mistake(function):
    KINDS[function.__name__] = function
    return function


class Scene:
    """The choices of one mistake, which `notes` lists, and its connections."""

    def __init__(self, cluster, random):
        self.cluster, self.random, self.notes, self.stack = cluster, random, [], ExitStack()

    def choose(self, *values):
        self.notes.append(str(value := self.random.choice(values))[:40])
        return value

    def size(self, least_mb=0.3, most_mb=60):
        size = int(exp(self.random.uniform(log(least_mb), log(most_mb))) * MB)
        self.notes.append(f"{size / MB:.1f} MB")
        return size

    def text(self, size):
        """It does not compress."""
        return self.random.randbytes(size // 2).hex()

    def connect(self, protocol=None, node=None):
        node = self.random.randrange(3) if node is None else node
        if (protocol or self.choose("postgresql", "native")) == "native":
            return self.stack.enter_context(closing(self.cluster.connect(node)))
        return self.stack.enter_context(closing(psycopg.connect(self.cluster.url(node), autocommit=True)))

    def together(self, work):
        """Call `work` with the connections of several clients at once. Raise the first error."""
        protocol, node = self.choose("postgresql", "native"), self.choose(0, 1, 2, None)
        connections = [self.connect(protocol, node) for _ in range(self.choose(1, 3, 10))]
        with ThreadPoolExecutor(len(connections)) as pool:
            errors = [one.exception() for one in [pool.submit(work, connection) for connection in connections]]
        errors = sorted(filter(None, errors), key=lambda one: getattr(one, "sqlstate", None) in REFUSALS)
        self.notes.append(f"{len(errors)} failed")
        if errors:
            raise errors[0]


def run(connection, sql, *values):
    return connection.execute(
        sql.replace("?", "%s") if isinstance(connection, psycopg.Connection) else sql, values or None
    )


@mistake
def large_values(scene):
    size = scene.size()
    column, value = scene.choose(("body", "é"), ("body", "e"), ("body", "\N{BOMB}"), ("data", ""))
    value = value + scene.text(size) if value else scene.random.randbytes(size)
    scene.together(lambda one: run(one, f"INSERT INTO blob ({column}) VALUES (?)", value))


@mistake
def large_literals(scene):
    sql = f"INSERT INTO blob (body) VALUES ('{scene.text(scene.size(most_mb=30))}')"
    scene.together(lambda one: run(one, sql))


@mistake
def computed_values(scene):
    sql = f"INSERT INTO blob (body) SELECT repeat(md5(random()::text), {scene.size(most_mb=100) // 32})"
    scene.together(lambda one: run(one, sql))


@mistake
def large_documents(scene):
    element = scene.choose('{"a":1.5}', "1.5", "[]", '"ab"', f'"{"x" * 1000}"')
    document = f"[{','.join([element] * (scene.size(most_mb=30) // (len(element) + 1)))}]"
    sql = scene.choose("SELECT jsonb_array_length(?::jsonb)", "INSERT INTO blob (document) VALUES (?::jsonb)")
    scene.together(lambda one: run(one, sql, document))


@mistake
def large_arrays(scene):
    kind, value = scene.choose(("text", "ab"), ("numeric", "1.5"), ("int", "1000"))
    count = scene.size(most_mb=20) // 4
    array = f"{{{','.join([value] * count)}}}" if kind != "text" else [value] * (count // 4)
    scene.together(lambda one: run(one, f"SELECT cardinality(?::{kind}[])", array))


@mistake
def expanding_values(scene):
    """A function would make an object for every few characters."""
    expression, part = scene.choose(
        ("cardinality(('{' || TEXT || 'a}')::text[])", "ab,"),
        ("cardinality(('{{' || TEXT || '}}')::text[])", "ab"),
        ("length(to_tsvector(TEXT))", "hello big world "),
        ("numnode(plainto_tsquery(TEXT))", "hello big world "),
        ("('$' || TEXT)::jsonpath IS NULL", ".ab"),
        ("'a' LIKE TEXT", "a_"),
    )
    sql = "SELECT " + expression.replace("TEXT", f"repeat('{part}', {scene.size(1, 60) // len(part)})")
    connection = scene.connect()
    run(connection, "SET statement_timeout = '10s'")
    run(connection, sql)


@mistake
def many_parameter_rows(scene):
    rows = [("ab",)] * (scene.size(most_mb=10) // 4)
    scene.connect("native").executemany("INSERT INTO blob (body) SELECT ? WHERE false", rows)


@mistake
def long_statements(scene):
    start, part, end = scene.choose(
        ("SELECT count(*) FROM fact WHERE id IN (0", ",1", ")"),
        ("SELECT count(*) FROM (VALUES (0, 'a')", ",(1,'a')", ") v"),
        ("SELECT count(*) FROM (VALUES (0)", ",((SELECT a FROM fact WHERE id = 0))", ") v"),
        ("SELECT 1 WHERE false", " OR random() = 2", ""),
    )
    sql = start + part * (scene.size(0.05, 20) // len(part)) + end
    connection = scene.connect()
    run(connection, "SET statement_timeout = '10s'")
    run(connection, sql)


@mistake
def wide_cube(scene):
    columns = ", ".join("abcdefghijkl"[: scene.choose(8, 12)])
    connection = scene.connect()
    run(connection, "SET statement_timeout = '10s'")
    run(connection, f"SELECT count(*), sum(id) FROM fact GROUP BY CUBE ({columns})")


@mistake
def endless_record(scene):
    """A stray quote, a file without line ends, or a wrong length."""
    binary = b"PGCOPY\n\xff\r\n\0" + struct.pack("!iihi", 0, 0, 1, 2**30)
    options, start, line = scene.choose(
        ("csv", b'a\n"stray\n', b"some text\n"), ("text", b"a\n", b"some text "), ("binary", binary, b"0123456789")
    )
    size = scene.size(1, 400)

    def copy(connection):
        with connection.cursor().copy(f"COPY blob (body) FROM STDIN (FORMAT {options})") as stream:
            stream.write(start)
            for _ in range(size // 100_000):
                stream.write(line * 10_000)

    scene.together(copy)


@mistake
def unfinished_messages(scene):
    """Clients hang in the middle of a message. Another one's large value must still get its turn."""
    node = scene.choose(0, 1, 2)
    for _ in range(scene.choose(1, 10)):
        connection = scene.connect("postgresql", node)
        wire = scene.stack.enter_context(socket.fromfd(connection.fileno(), socket.AF_INET, socket.SOCK_STREAM))
        wire.settimeout(60)
        wire.sendall(b"Q" + struct.pack("!i", 10 * MB) + b" " * (MB // 2))
    run(scene.connect(node=node), "SELECT length(?::text)", scene.text(2 * MB))


@mistake
def forgotten_snapshot(scene):
    """The writer is an ordinary client, so it must not fail."""
    idle, writer = scene.connect(), scene.connect("postgresql")
    run(writer, "TRUNCATE job; INSERT INTO job SELECT g, g, '' FROM generate_series(1, 100) g")
    opening = scene.choose(
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM fact",
        "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM fact",
        "BEGIN; DECLARE c CURSOR FOR SELECT * FROM pgbench_accounts; FETCH 1 FROM c",
    )
    for sql in opening.split("; "):
        run(idle, sql)
    rows, repeats = scene.choose((100, 300), (2000, 1), (2, 12_000))
    new = f"INSERT INTO job SELECT FIRST + g, FIRST + g, repeat(md5(random()::text), {repeats}) FROM generate_series(1, {rows}) g"
    step = scene.choose(
        f"DELETE FROM job; {new}",
        f"TRUNCATE job; {new}",
        f"UPDATE job SET state = state + 100, body = repeat(md5(random()::text), {min(repeats, 300)})",
    )
    end = time.monotonic() + 30
    try:
        for number in range(1, scene.size(30, 400) // MB):
            run(writer, step.replace("FIRST", str(number * 10_000)))
            if time.monotonic() > end:
                break
    except ERRORS as error:
        raise AssertionError(f"the writer failed: {error}") from error
    run(idle, "SELECT count(*) FROM fact")
