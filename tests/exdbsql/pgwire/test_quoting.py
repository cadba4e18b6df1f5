"""Every form of string and comment works in the utility statements, on exdbsql and on PostgreSQL."""

import pytest

from exdbsql.protocol.parameter_encoding import changed_by, may_commit

FORMS = {
    "dollar": "$${}$$".format,
    "tagged": "$q${}$q$".format,
    "escaped": lambda text: "E'" + "".join(f"\\x{ord(char):02x}" for char in text) + "'",
}
TEXT = "a';$1--"


@pytest.mark.sampled
@pytest.mark.parametrize("form", FORMS)
def test_strings_in_utility_statements(pg, form):
    quoted = FORMS[form]
    text = quoted(TEXT)

    def last(*statements):
        return [pg.execute(f"/* /* ; */ */ {sql} -- ;") for sql in statements][-1].fetchone()[0]

    assert last(f"SET application_name = {text}", "SHOW application_name") == TEXT
    assert last(f"SET TIME ZONE {quoted('Asia/Tokyo')}", "SHOW TIME ZONE") == "Asia/Tokyo"
    assert last(f"SET NAMES {quoted('UTF8')}", "SHOW client_encoding") == "UTF8"
    assert last(f"PREPARE p (text) AS SELECT $1 || {text}", f"EXECUTE p ({text})") == TEXT * 2
    assert last(f"DECLARE c CURSOR WITH HOLD FOR SELECT {text}", "FETCH c") == TEXT
    assert last(f"CREATE TEMP TABLE q AS SELECT {text}::text AS a", "SELECT a FROM q") == TEXT
    with pg.cursor().copy(f"COPY (SELECT NULL, {text}) TO STDOUT (DELIMITER {quoted('|')}, NULL {text})") as copy:
        assert b"".join(copy).decode() == f"{TEXT}|{TEXT}\n"
    with pg.cursor().copy(f"COPY q FROM STDIN CSV QUOTE AS {quoted('%')} WHERE a <> {text}") as copy:
        copy.write(f"%{TEXT}%\n%b%\n")
    assert last("SELECT count(*) FROM q") == 2
    pg.execute(f"LISTEN quoting; NOTIFY quoting, {text}")
    assert [sent.payload for sent in pg.notifies(stop_after=1, timeout=30)] == [TEXT]
    with pg.transaction(force_rollback=True):
        pg.execute(f"CREATE ROLE quoting PASSWORD {text} VALID UNTIL {quoted('2040-01-01')}")
        pg.execute(f"ALTER ROLE quoting SET application_name = {text}")
        assert last("SELECT rolconfig[1] FROM pg_roles WHERE rolname = 'quoting'") == f"application_name={TEXT}"


def test_the_driver_classifies_statements_by_their_tokens():
    assert may_commit("execute", ["/* /* */ */ commit"], alone=False)
    assert not may_commit("execute", ["/* /* */ commit */ SELECT 1"], alone=False)
    assert changed_by('INSERT INTO/**/s."a b"(c) VALUES (1)') == changed_by('UPDATE ONLY S . "a b" SET c = 1')
    assert changed_by('DELETE FROM "a b"') != changed_by('DELETE FROM "a c"')
    assert changed_by("-- UPDATE t\nSELECT 1") is None
