"""An archive on an S3 server."""

from click.testing import CliRunner

import exdbsql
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
