"""Seeded mutations of everything that a node reads before it has admitted a peer."""

import socket
from contextlib import suppress
from random import Random

import msgpack
import pytest

from exdbsql.cluster.parameters import split_address
from exdbsql.cluster.transport.frames import AUTH, CONSENSUS, CONTROL, MEMBERS, PING, REFUSED, STOP, WELCOME
from exdbsql.cluster.transport.handshake import Hello, Refusal, read_hello, read_refusal, version_of
from exdbsql.cluster.transport.secret import UNAUTHENTICATED_LIMIT, AcceptorProof, DiallerProof
from exdbsql.cluster.transport.wire import FrameReader, encode_frame
from exdbsql.schema.errors import ProtocolError
from waiting import DEADLINE_S

from ..host_clusters import cluster

pytestmark = pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.soak) for n in range(1, 100))])

SECRET = "the secret of this test"
HELLO = Hello(1, 7, "", 1, 0, False, CONTROL, (("disk", False),), "x" * 600, ("d",), (1,), 0, 1, ((1, 1),))
FRAMES = [
    HELLO.to_frame(),
    HELLO.to_frame(WELCOME),
    Refusal("duplicate", "taken", ("line",), True, 1).to_frame(),
    [AUTH, "n,,n=0,r=abcdefgh"],
    [AUTH, "c=biws,r=abcdefgh,p=AAAA"],
    [PING, 1, 1000],
    [CONSENSUS, [1]],
    [STOP],
]
VALUES = [None, True, -1, 2**64 - 1, 1.5, "", "x" * 600, b"\xff", [], [[]], [[1, 2]], {}, {1: 2}, msgpack.Timestamp(1)]
PIECES = ["", ",", "=", "==", "\0", "é", "\n", "9" * 12, "-", "y", "p=x", ",m=1", ",e=x", ",i=1", "=2C", "a=b"]


def mutated(random, value):
    if isinstance(value, list) and value and random.random() < 0.9:
        at = random.randrange(len(value))
        return [*value[:at], mutated(random, value[at]), *value[at + random.choice([0, 1, 1, 1, 1, 99]) :]]
    if isinstance(value, str) and random.random() < 0.9:
        at = random.choice([random.randrange(len(value) + 1), value.rfind(",") + 3, random.randrange(6)])
        return value[:at] + random.choice(PIECES) + value[at + random.choice([0, 1, 4, 999]) :]
    return random.choice(VALUES)


def encoded(value, compression_level):
    if isinstance(value, list):  # The compiled encoder accepts only lists.
        return encode_frame(value, compression_level)
    body = msgpack.packb(value)
    return len(body).to_bytes(4, "big") + body


def stream(random):
    frames = [mutated(random, frame) for frame in random.choices(FRAMES, k=random.randint(1, 3))]
    data = bytearray(b"".join(encoded(frame, random.randrange(2)) for frame in frames))
    for _ in range(random.choice([0, 0, 1, 5])):
        data[random.randrange(len(data))] = random.randrange(256)
    return bytes(data)


def test_the_parsers_raise_only_protocol_errors(seed):
    random, parsed = Random(seed), set()
    for _ in range(3000):
        reader, data, frames = FrameReader(UNAUTHENTICATED_LIMIT), stream(random), []
        cut = random.randrange(len(data))
        with suppress(ProtocolError):
            frames += reader.feed(data[:cut])
            frames += reader.feed(data[cut:])
        for frame in frames:
            for parse in (version_of, read_hello, read_refusal, AcceptorProof(SECRET).answer):
                with suppress(ProtocolError):
                    parse(frame)
                    parsed.add(parse.__name__)
    assert len(parsed) == 4


def test_no_mutation_completes_a_proof_with_the_wrong_secret(seed):
    random = Random(seed)
    for _ in range(200):
        dialler, acceptor = DiallerProof("another secret entirely", 0), AcceptorProof(SECRET)
        frame, damaged = dialler.first_frame(), random.randrange(4)
        for step, side in enumerate([acceptor, dialler] * 2):
            try:
                frame = side.answer([AUTH, mutated(random, frame[1])] if step == damaged else frame)
            except ProtocolError:
                frame = [AUTH, "v=" + "A" * 43 + "="]
        assert not dialler.is_complete and not acceptor.is_complete


def test_a_node_sends_only_challenges_and_refusals_and_keeps_running(seed, tmp_path, caplog):
    random, kinds = Random(seed), set()
    with cluster(tmp_path, (1,), secret=SECRET) as made:
        for _ in range(200):
            with socket.create_connection(split_address(made.nodes_list[0].addr), DEADLINE_S) as sock:
                sock.sendall(stream(random))
                with suppress(OSError), sock.makefile("rb") as replies:
                    sock.shutdown(socket.SHUT_WR)
                    kinds.update(frame[0] for frame in FrameReader().feed(replies.read()))
        made.nodes[0].put("k", 1)
        assert len(made.nodes[0].node.members()) == 1
    # A mutation can produce DISCOVER, which a loopback node answers.
    assert {REFUSED} <= kinds <= {AUTH, REFUSED, MEMBERS}
    assert not [record for record in caplog.records if record.exc_info]
