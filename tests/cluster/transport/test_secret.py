"""The cluster secret on real connections."""

import socket

import pytest

import exdbsql
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.parameters import ClusterNodeParams, ClusterParams, split_address
from exdbsql.cluster.transport.exposure import exposure_warnings
from exdbsql.cluster.transport.frames import AUTH, CONTROL, PING, REFUSED, WELCOME
from exdbsql.cluster.transport.handshake import Hello, Refusal
from exdbsql.cluster.transport.secret import ANY_NODE, UNAUTHENTICATED_LIMIT, AcceptorProof, DiallerProof
from exdbsql.cluster.transport.wire import FrameReader, encode_frame
from waiting import DEADLINE_S, eventually

from ..host_clusters import cluster

SECRET, OTHER = "a secret with \a and é", "another long secret"
HELLO = Hello(1, 7, "", 1, 0, False, CONTROL, (("disk", False),), "CREATE TABLE t (k int)", (), level=SUPPORTED_LEVEL)


def receive(sock):
    """The next frame, or None at the end of the stream."""
    reader = FrameReader()
    while data := sock.recv(1):
        if frames := reader.feed(data):
            return frames[0]
    return None


def ask(sock, frame):
    sock.sendall(encode_frame(frame))
    return receive(sock)


@pytest.fixture(scope="module")
def dial(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("node"), (1,), secret=SECRET, nwparams={"connectTimeout": 600_000}) as made:
        yield lambda: socket.create_connection(split_address(made.nodes_list[0].addr), DEADLINE_S)


def test_large_schemas_and_bulk_connections_work_with_a_secret(tmp_path):
    with cluster(tmp_path, (1, 1), secret=SECRET, dictionary="x" * 2 * UNAUTHENTICATED_LIMIT) as made:
        made.nodes[1].put("k", "x" * 500_000)
        made.same_state()


@pytest.mark.parametrize(
    ("ours", "theirs", "why"),
    [(SECRET, None, "requires the"), (SECRET, OTHER, "has a different"), (None, SECRET, "has no")],
)
def test_a_node_with_another_secret_gets_nothing(tmp_path, caplog, ours, theirs, why):
    with cluster(tmp_path, (1, 0), start=False) as made:
        member = made.start(0, made.nodes_list[:1], secret=ours)
        made.ready()
        member.put("k", 1)
        stranger = made.start(1, secret=theirs)
        eventually(lambda: f"failed: 'node 0 {why} cluster secret'" in caplog.text)
        assert not stranger.machine.values and len(member.node.members()) == 1


@pytest.mark.parametrize(("target", "reply"), [(0, WELCOME), (ANY_NODE, REFUSED)])
def test_a_hello_needs_a_proof_for_this_node(dial, target, reply):
    proof = DiallerProof(SECRET, target)
    with dial() as sock:
        assert proof.answer(ask(sock, proof.answer(ask(sock, proof.first_frame())))) is None
        assert ask(sock, HELLO.to_frame())[0] == reply


def test_a_repeated_unfinished_or_misdirected_proof_is_refused(dial):
    proof = DiallerProof(SECRET, 0)
    first = proof.first_frame()
    with dial() as sock:
        final = proof.answer(ask(sock, first))
        assert ask(sock, final)[0] == AUTH
    misdirected = DiallerProof(SECRET, 5).first_frame()
    for frames in ([first, final], [first, HELLO.to_frame()], [final], [[PING, 1]], [misdirected]):
        with dial() as sock:
            replies = [ask(sock, frame) for frame in frames]
            assert replies[-1][:3] == [REFUSED, "exdbsql", "secret"]
            assert receive(sock) is None


def test_a_large_frame_is_not_read_before_the_proof(dial):
    with dial() as sock:
        sock.sendall((UNAUTHENTICATED_LIMIT + 1).to_bytes(4, "big"))
        assert receive(sock) is None


def test_an_acceptor_without_the_secret_gets_no_hello_and_cannot_stop_the_node(tmp_path):
    replies = [Refusal("duplicate", "stop", fatal=True).to_frame(), HELLO.to_frame(WELCOME), [AUTH, "v=AAAA"]]
    with (
        cluster(tmp_path, (1, 1), start=False, secret=SECRET) as made,
        socket.create_server(split_address(made.nodes_list[1].addr)) as server,
    ):
        server.settimeout(DEADLINE_S)
        node = made.start(0)
        for reply in replies:
            with server.accept()[0] as sock:
                assert ask(sock, AcceptorProof(OTHER).answer(receive(sock)))[0] == AUTH
                assert ask(sock, reply) is None
        assert node.error is None


def test_discovery_needs_the_secret_unless_the_node_is_local(tmp_path):
    with cluster(tmp_path, (1,), secret=SECRET) as made:
        addr = made.nodes_list[0].addr
        assert len(exdbsql.discover(addr)) == 1
    with cluster(tmp_path / "forwarded", (1,), start=False) as made:
        made.start(0, [ClusterNodeParams("public.invalid:1")], listen=addr, secret=SECRET, tls_required=False)
        made.ready()
        assert exdbsql.discover(addr, secret=SECRET)[0].addr == "public.invalid:1"
        for secret in (None, OTHER):
            with pytest.raises(exdbsql.ClusterError, match="cluster secret"):
                exdbsql.discover(addr, secret=secret)


@pytest.mark.sampled
def test_rolling_restarts_introduce_and_change_the_secret(tmp_path):
    rounds = [(SECRET, False), (SECRET, True), (SECRET, False), (OTHER, False), (OTHER, True)]
    with cluster(tmp_path, (1, 1)) as made:
        for number, (secret, required) in enumerate(rounds):
            for node_id in (0, 1):
                made.nodes[node_id].node.close()
                made.nodes[node_id].join()
                made.start(node_id, secret=secret, secret_required=required)
                made.ready(node_id, 1 - node_id)
                made.nodes[node_id].put(f"{number}.{node_id}", 1)
        assert len(made.nodes[1].machine.values) == 2 * len(rounds)


@pytest.mark.parametrize(
    ("addr", "more", "warning"),
    [
        ("[::1]:1", {}, ""),
        ("a:1", {"nwparams": {"ssl_params": {"ca_file": "ca"}}}, ""),
        ("a:1", {}, "can join"),
        ("127.0.0.1:1", {"listen": "0.0.0.0:1"}, "can join"),
        ("a:1", {"secret": SECRET}, "not encrypted"),
        ("a:1", {"secret": SECRET, "secret_required": False}, "are admitted"),
        ("localhost:1", {"nwparams": {"ssl_params": {"cert_file_pem": "a"}}}, "does not verify"),
        ("localhost:1", {"nwparams": {"ssl_params": {"ca_file": "ca", "verify_mode": 1}}}, "does not verify"),
    ],
)
def test_an_unprotected_port_causes_a_warning(addr, more, warning):
    found = exposure_warnings(ClusterParams(0, "TCP", [ClusterNodeParams(addr)], **more))
    assert [warning in line for line in found] == ([True] if warning else [])
