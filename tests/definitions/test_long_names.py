"""Clients are told of truncated names. `tests/differential/transcripts/long_names.jsonl` has the results."""

from contextlib import closing

import exdbsql

LONG = "n" * 70


def test_a_statement_reports_each_truncated_name_once():
    with closing(exdbsql.connect()) as connection:
        for sql in (f"CREATE TABLE {LONG} (a int)", f"SELECT {LONG}.a FROM {LONG}", f"TRUNCATE {LONG}"):
            connection.session.run(sql)
            (notice,) = connection.session.notices
            assert notice.sqlstate == "42622"
            assert connection.session.take_notices() == [
                f'NOTICE: identifier "{LONG}" will be truncated to "{LONG[:63]}"'
            ]
        assert not connection.session.execute(f"SELECT '{LONG}' FROM \"{LONG[:63]}\"").notices
