"""COPY FROM gives one notice if the dates of a file could be read in another order."""

from contextlib import closing
from datetime import date

import psycopg
import pytest

from exdbsql.shell.app import ShellOptions, run_shell

NOTICE = (
    '"04.03.2024" is read as 2024-04-03, because DateStyle has the order MDY; '
    "if it means 2024-03-04, load the data again after SET DateStyle = DMY"
)


@pytest.fixture
def load(con):
    con.autocommit = True

    def load(lines, kind="date", options="FORMAT csv"):
        con.execute(f"CREATE TABLE days (day {kind})")
        with con.cursor().copy(f"COPY days FROM STDIN ({options})") as copy:
            copy.write("".join(f"{line}\n" for line in lines))
        return con.take_notices()

    return load


@pytest.mark.parametrize("options", ["FORMAT text", "FORMAT csv", "FORMAT csv, HEADER"])
@pytest.mark.parametrize("kind", ["date", "timestamp", "timestamptz(0)"])
def test_one_notice_and_the_result_of_postgresql(con, load, kind, options):
    lines = ["2024-12-31", "01.01.2024", "04.03.2024", "05/06/2024 23:30"]
    assert load(lines, kind, options) == [f"NOTICE: {NOTICE}"]
    assert con.execute("SELECT day::date FROM days").fetchall()[-2:] == [(date(2024, 4, 3),), (date(2024, 5, 6),)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("order", "lines", "advice"),
    [
        ("MDY", ["4/3/24 11:00 PM"], "2024-03-04"),
        ("MDY", ["04-03-2024", "Mar 25 2024", "2024/03/25"], "2024-03-04"),
        ("DMY", ["04.03.2024"], "2024-04-03"),
        ("YMD", ["24.03.04"], "2004-03-24"),
        ("MDY", ["2024-03-04", "2024-03-04 10:11:12", "20240304", "infinity"], None),
        ("MDY", ["2024/03/04", "4 March 2024", "Mar 04 24", "04-Mar-2024 10:11", "04.04.2024"], None),
        ("MDY", ["04/03/2024", "04/13/2024"], None),
        ("MDY", ["04/13/2024", "04/03/2024"], None),
        ("DMY", [*["04.03.2024"] * 3500, "13.03.2024 10:00"], None),
        ("YMD", ["24.03.04", "99.03.04"], None),
    ],
)
def test_which_files_are_ambiguous(con, load, order, lines, advice):
    con.execute(f"SET DateStyle = {order}")
    assert [notice.partition("if it means ")[2][:10] for notice in load(lines)] == ([advice] if advice else [])


@pytest.mark.parametrize(("kind", "line", "count"), [("text", "04.03.2024", 0), ("date[]", "{04.03.2024}", 1)])
def test_only_dates_count(load, kind, line, count):
    assert len(load([line], kind)) == count


def test_a_file_on_the_server_and_rows_of_strings(database, tmp_path):
    (tmp_path / "days").write_text("04.03.2024\n")
    with closing(database.connect()) as con:
        con.execute("CREATE TABLE days (day date)")
        assert con.session.execute(f"COPY days FROM '{tmp_path}/days'").notices == (f"NOTICE: {NOTICE}",)
        with con.cursor().copy("COPY days FROM STDIN") as copy:
            copy.write_row(["04.03.2024"])
        assert con.take_notices() == [f"NOTICE: {NOTICE}"]


def test_psycopg_and_the_shell(service, tmp_path, capsys):
    notices = []
    with psycopg.connect(f"postgresql://exdb@{service.address}/test") as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        connection.execute("CREATE TABLE days (day date)")
        with connection.cursor().copy("COPY days FROM STDIN") as copy:
            copy.write("04.03.2024\n")
    assert notices == [NOTICE]
    (tmp_path / "days").write_text("04.03.2024\n")
    assert run_shell(ShellOptions(f"exdb://{service.address}/", (f"\\copy days FROM '{tmp_path}/days' CSV",))) == 0
    assert capsys.readouterr().err.count(NOTICE) == 1
