"""An archive on an S3 server."""

from click.testing import CliRunner

import exdbsql
from exdbsql.backup.stores import open_store
from exdbsql.monitoring.status import database_status
from exdbsql.shell.cli import main
from waiting import eventually


def test_commits_wait_for_a_paused_store(s3, tmp_path):
    url = s3.url("shop") + "&timeout=2"
    with exdbsql.connect(archive=url) as con:
        con.autocommit, database = True, con._session._database
        con.execute("CREATE TABLE t AS SELECT 1")
        eventually(lambda: not database_status(database).archive.lag_s)
        with s3.paused():
            con.execute("INSERT INTO t VALUES (2)")
            eventually(lambda: database_status(database).archive.is_failing)
            con.execute("DELETE FROM t")
    mistake = CliRunner().invoke(main, ["history", url, "--action", "delete"]).stdout.split()[0]
    assert exdbsql.restore(url, tmp_path / "copy", before=mistake).rows == 2
    assert exdbsql.verify(url).warnings == []


def test_only_a_damaged_chain_causes_a_backup(s3, tmp_path):
    store = open_store(url := s3.url("shop"))
    for n in range(4):
        if n == 3:
            store.put(next(store.list("commits")), [b"cut"])
        with exdbsql.connect(tmp_path / "db", archive=url) as con:
            con.execute(f"CREATE TABLE t{n} AS SELECT 1")
            con.commit()
        assert sum(name.endswith(".backup") for name in store.list("backups")) == 1 + (n == 3)
    assert exdbsql.restore(url, tmp_path / "copy").rows == 4
