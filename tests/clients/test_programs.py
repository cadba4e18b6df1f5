"""psql, pgcli, pgbench, node-postgres and the JDBC driver."""

import os
from pathlib import Path

HERE = Path(__file__).parent
PSQL = ("psql", "-XAtq", "-v", "ON_ERROR_STOP=1")


def test_psql(run, urls):
    script = "CREATE TABLE city (id serial PRIMARY KEY, name text);\nCOPY city (name) FROM STDIN;\nOslo\nKöln\n\\.\n"
    run(*PSQL, urls[0], stdin=script)
    assert run(*PSQL, urls[1], "-c", r"\copy (SELECT * FROM city ORDER BY id) TO STDOUT CSV") == "1,Oslo\n2,Köln\n"
    assert "name|text" in run(*PSQL, urls[1], "-c", r"\d city")
    assert "can write to replicated tables|yes" in run(*PSQL, urls[2], "-c", "SHOW CLUSTER")


def test_pgcli(run, urls, tmp_path):
    script = "CREATE TABLE fruit (name text);\nINSERT INTO fruit VALUES ('fig');\nSELECT upper(name) FROM fruit;\n"
    output = run("pgcli", urls[1], stdin=script + "\\d fruit\n\\q\n")
    assert "| FIG " in output
    assert "| name   | text " in output
    assert "ERROR" not in (tmp_path / ".config/pgcli/log").read_text()


def test_pgbench(run, urls):
    run("pgbench", "-i", urls[0])
    for url, mode in zip(urls, ("simple", "extended", "prepared"), strict=True):
        run(*PSQL, url, "-c", "SELECT count(*) FROM pgbench_branches")
        output = run("pgbench", "-n", "-c", "8", "-t", "20", "-M", mode, url)
        assert "processed: 160/160" in output
        assert "failed transactions: 0 " in output
    sql = """SELECT count(*), sum(delta) = (SELECT sum(bbalance) FROM pgbench_branches),
        sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts) FROM pgbench_history"""
    assert run(*PSQL, urls[0], "-c", sql) == "480|t|t\n"


def test_node_postgres(run, urls):
    assert run("node", HERE / "node_client.js", *urls) == "passed\n"


def test_jdbc(run, ports):
    jar = os.environ.get("EXDBSQL_JDBC_JAR", "/usr/share/java/postgresql.jar")
    urls = [f"jdbc:postgresql://127.0.0.1:{port}/exdb?user=exdb" for port in ports]
    assert run("java", "-XX:TieredStopAtLevel=1", "-cp", jar, HERE / "JdbcClient.java", *urls) == "passed\n"
