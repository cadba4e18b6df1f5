"""Archives that release 0.4.0 has written, or continues."""

import pytest
import released

import exdbsql

pytestmark = pytest.mark.slow

OPEN = """
con = exdbsql.connect(sys.argv[1] + "/db", archive=sys.argv[1] + "/archive")
con.autocommit = True
con.execute("CREATE TABLE IF NOT EXISTS t (id serial PRIMARY KEY)")
con.execute(insert := "INSERT INTO t DEFAULT VALUES")
"""
STEP = """
engine, clock = con.session.engine, con.session.engine.clock_us
for error_us in (7200 * 10**6, 0, 0):
    engine.clock_us = lambda: clock() + error_us
    con.execute(insert)
print(con.execute("SELECT now()").fetchone()[0])
con.execute(insert)
"""


def run(folder, code=""):
    return released.run(f"{OPEN}{code}\ncon.close()", folder, commit=released.LEVEL_4_COMMIT)


def test_a_clock_step_is_named(tmp_path):
    moment = run(tmp_path, STEP)
    with pytest.raises(exdbsql.InvalidParameterError, match=r"clock stepped back .* 4 commits .* --before \d+"):
        exdbsql.restore(tmp_path / "archive", tmp_path / "copy", to=moment)
    assert exdbsql.restore(tmp_path / "archive", tmp_path / "copy").rows == 5


def test_a_backup_follows_each_period_under_the_release(tmp_path):
    """The release leaves no record of its chain, which may have a hole."""
    for count in (1, 2):
        run(tmp_path)
        max((tmp_path / "archive").glob("commits/*/*/*/*")).unlink()
        exdbsql.connect(tmp_path / "db", archive=tmp_path / "archive").close()
        assert exdbsql.restore(tmp_path / "archive", tmp_path / f"copy{count}").rows == count
    assert len(list(tmp_path.glob("archive/backups/*"))) == 1
