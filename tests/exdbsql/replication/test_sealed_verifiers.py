"""A confined site can read only the verifiers of its own logins, and these open no other node."""

import pytest

import exdbsql
from exdbsql.auth.peer import Peer
from exdbsql.daemon.certificates import new_key, public_key_of
from exdbsql.engine.ddl import resolution
from exdbsql.replication.large.stage_sender import StageSender
from exdbsql.replication.large.stages import DISCARD, PART, staging_command
from exdbsql.replication.site_commands import SiteCommands
from exdbsql.replication.state_machine import has_verifier
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.schema.types.codec import pack
from waiting import eventually

from ..confined_chain import SECRET, ConfinedChain, confined_chain
from ..real_nodes import SCHEMA, nodes

BOSS = make_verifier("boss")
USERS = (f"CREATE USER boss PASSWORD '{BOSS}'", "CREATE USER till PASSWORD 'till'")
READABLE = "SELECT rolname FROM pg_authid WHERE rolpassword IS NOT NULL ORDER BY 1"
OF_BOSS = "SELECT passwd FROM pg_shadow WHERE usename = 'boss'"
REMOTE = Peer.of(("192.0.2.1", 1))
NEW_SECRET = "another secret, which is long enough too"


@pytest.fixture(autouse=True)
def trusting_nodes(monkeypatch):
    """The tests act as exdb also where its password is sealed. A password that they give is still checked."""
    monkeypatch.setattr(ConfinedChain, "auth", "trust")


def opened(chain, user, password=None):
    """The nodes that accept a password."""
    chain.everywhere("SELECT 1")
    found = []
    for node in sorted(chain.services):
        try:
            chain.client(node, f"{user}:{password or user}@").close()
            found.append(node)
        except exdbsql.OperationalError as error:
            if error.sqlstate != "28P01":
                raise
    return found


def stores_a_verifier(chain, node):
    files = (chain.made.folder / str(node)).rglob("*")
    return any(b"SCRAM-SHA-256$" in path.read_bytes() for path in files if path.is_file())


def test_only_the_right_keys_open_a_verifier(tmp_path):
    for name in ("own", "other"):
        (tmp_path / name).write_text(new_key())
    sealed = Keyring([SECRET]).seal(BOSS, public_key_of((tmp_path / "own").read_text()))
    own, *others = (Keyring((), 1, str(tmp_path / name)) for name in ("own", "other", "missing"))
    assert own.open(sealed) == Keyring([NEW_SECRET, SECRET]).open(sealed) == BOSS
    assert {one.open(sealed) for one in (*others, Keyring(), Keyring([NEW_SECRET]))} == {None}
    assert own.open(Keyring([SECRET]).seal(BOSS, "")) is None
    with pytest.raises(exdbsql.OperationalError, match="needs a cluster secret"):
        Keyring().seal(BOSS, "")


def test_definitions_and_their_slices_are_confidential_but_rows_are_not():
    text = BOSS.encode()
    assert has_verifier(pack(["ddl1", f"CREATE USER boss PASSWORD '{BOSS}'"]))
    assert has_verifier(pack(["notify", "", 1, [], pack(["resolved", b"", text, b""])]))
    assert all(has_verifier(staging_command(PART, b"s" * 16, 2, text[cut:])) for cut in range(len(text) - 44))
    assert not has_verifier(pack(["notify", "", 1, [["channel", BOSS]], b"T" + text]))
    assert has_verifier(staging_command(PART, b"s" * 16, 0, pack({"access": [BOSS]})))
    assert not has_verifier(staging_command(PART, b"s" * 16, 1, pack([text])))
    assert not has_verifier(pack(["resolved", b"", b"", text]))


@pytest.mark.slow
def test_passwords_from_before_the_first_admission(tmp_path):
    """Node 1 stays a trusted site, and node 2 joins as a confined one."""
    with nodes(tmp_path, [1, 0, 0], SCHEMA, start=False, is_disk=True) as made:
        chain = ConfinedChain(made)
        try:
            chain.issue(1, site=None)
            chain.start(0)
            chain.start(1, confined=False, secret=SECRET)
            made.ready(0, 1)
            chain.run(0, *USERS, "CREATE ROLE site2")
            chain.admit(2, "LOGINS (till)")
            chain.start(2)
            made.ready(2)
            assert (opened(chain, "boss"), opened(chain, "till")) == ([0, 1], [2])
            chain.run(1, "ALTER ROLE till PASSWORD 'new'", "ALTER ROLE exdb PASSWORD 'exdb'")
            assert (opened(chain, "till", "new"), opened(chain, "till")) == ([2], [])
            for node in (0, 1):
                assert chain.services[node].authenticator.check_password(REMOTE, "exdb", "exdb") == "exdb"
            with pytest.raises(exdbsql.OperationalError, match="password authentication failed"):
                chain.services[2].authenticator.check_password(REMOTE, "exdb", "exdb")
            assert (chain.run(2, READABLE), chain.run(0, OF_BOSS)) == ([("till",)], [(BOSS,)])
        finally:
            for node in list(chain.services):
                chain.stop(node)
        assert stores_a_verifier(chain, 0) and not stores_a_verifier(chain, 2)


@pytest.mark.slow
def test_a_password_stays_with_its_site(tmp_path):
    with confined_chain(tmp_path, sites=2, setup=USERS) as chain:
        chain.admit(1, "LOGINS (till)")
        chain.run(0, "ALTER ROLE till RENAME TO clerk")
        assert (opened(chain, "clerk", "till"), chain.run(2, READABLE)) == ([1], [])
        assert chain.run(0, READABLE) == [("boss",)]
        chain.stop(1)
        chain.issue(1, site=1)
        chain.admit(1, "LOGINS (clerk)")
        chain.start(1)
        chain.made.ready(1)
        assert opened(chain, "clerk", "till") == [1]
        chain.run(0, "ALTER CLUSTER REMOVE NODE 1")
        assert chain.run(0, READABLE) == [("boss",)]


@pytest.mark.slow
def test_a_commit_that_missed_the_admission_aborts_unseen(tmp_path, monkeypatch):
    with confined_chain(tmp_path, voters=2) as chain:
        with monkeypatch.context() as patch, pytest.raises(exdbsql.ConflictError):
            patch.setattr(resolution, "with_sealed_verifiers", lambda base, made, keyring: made)
            chain.run(1, USERS[0])
        chain.run(0, USERS[0])
        assert opened(chain, "boss") == [0, 1]
    assert stores_a_verifier(chain, 0) and not stores_a_verifier(chain, 2)


@pytest.mark.slow
def test_a_backup_restores_under_another_secret(tmp_path, monkeypatch):
    with confined_chain(tmp_path, setup=USERS) as chain:
        chain.admit(1, "LOGINS (till)")
        chain.back_up_hub()
        monkeypatch.setattr(f"{ConfinedChain.__module__}.SECRET", NEW_SECRET)
        join = chain.restore_hub()
        assert chain.run(0, OF_BOSS) == [(BOSS,)]
        chain.admit(1, "LOGINS (till)")
        chain.run(1, join)
        assert (opened(chain, "boss"), opened(chain, "till")) == ([0], [1])
    assert not stores_a_verifier(chain, 1)


@pytest.mark.slow
def test_the_fallback_secret_recovers_passwords(tmp_path):
    with confined_chain(tmp_path, setup=USERS) as chain:

        def restart(**more):
            chain.restart(0, secret=NEW_SECRET, **more)
            chain.made.ready(0)

        restart()
        assert opened(chain, "boss") == []
        with pytest.raises(exdbsql.OperationalError, match='role "boss" is sealed with'):
            chain.run(0, READABLE)
        restart(fallback_secret=SECRET)
        chain.run(0, "ALTER ROLE exdb PASSWORD 'new'")
        restart()
        assert opened(chain, "boss") == [0]


@pytest.mark.slow
def test_a_snapshot_waits_for_a_large_commit_with_a_plain_verifier(tmp_path, monkeypatch):
    answers, ask = [], SiteCommands.has_confidential_state
    monkeypatch.setattr(SiteCommands, "has_confidential_state", lambda self: answers.append(ask(self)) or answers[-1])
    monkeypatch.setattr(StageSender, "discard_abandoned", lambda self: None)
    with confined_chain(tmp_path) as chain:
        chain.node(0).send_ahead(staging_command(PART, b"stage", 0, BOSS.encode()))
        eventually(lambda: sum(answers) > 1, "the leader defers the snapshot")
        chain.node(0).send_ahead(staging_command(DISCARD, b"stage"))
        chain.everywhere("CREATE ROLE later")
    assert not stores_a_verifier(chain, 1)
