"""Seeded fuzzing of both ends of the connection phase, without sockets.

Each round runs a real client against a real server and damages one message. Either end may raise only the project's
errors, and a wrong password must never open a session.
"""

import asyncio
import random
import socket
from collections import Counter
from unittest.mock import Mock

import msgpack
import pytest

from exdbsql.auth.authenticator import Authenticator, AuthPolicy
from exdbsql.auth.tls import ServerCertificate
from exdbsql.client.login import log_in
from exdbsql.client.options import read_options
from exdbsql.common.address import parse_target
from exdbsql.protocol import messages
from exdbsql.protocol.wire_socket import WireSocket
from exdbsql.schema.errors import Error, InterfaceError, OperationalError
from exdbsql.server.login import Login

PIECES = [*",=\0\n@:/?#[]%&é\ud800", "n=", "r=", "p=", "e=", "m=", "=2C", "x" * 2000, "9" * 5000, "p=tls-unique", ""]
VALUES = [None, True, -1, 2**63, 1.5, b"x", "", [], {}, [[]] * 100, {1: 2}, "hello", "sasl", "refused", "welcome"]
RUNS = [(0, 250), *(pytest.param(seed, 500, marks=pytest.mark.soak) for seed in range(1, 41))]


def mutated(rng, value):
    if isinstance(value, str) and rng.random() < 0.8:
        at = rng.randint(0, len(value))
        return value[:at] + rng.choice(PIECES) + value[at + rng.choice([0, 1, 3, 100]) :]
    if isinstance(value, list | dict) and value and rng.random() < 0.9:
        key = rng.choice(list(value) if isinstance(value, dict) else [0, -1, -1, -1])
        value[key] = mutated(rng, value[key])
        return value
    return rng.choice([*VALUES, msgpack.ExtType(rng.randrange(13), rng.randbytes(rng.choice([0, 1, 4, 8, 16])))])


def damaged(rng, data):
    if data[0] == 0 and rng.random() < 0.7:  # a frame, not a TLS record
        body = msgpack.packb(mutated(rng, msgpack.unpackb(data[4:])), unicode_errors="surrogatepass")
        if rng.random() < 0.05:
            body = body.replace(b"\x91", b"\x91" * 1000, 1)
        return messages.LENGTH.pack(len(body)) + body
    at = rng.randrange(len(data))
    return data[:at] + rng.randbytes(rng.randint(1, 3)) + data[at + rng.randint(0, 3) :]


class Pipe(asyncio.Transport):
    """The server's transport and the client's socket."""

    def __init__(self, rng, protocol):
        super().__init__({"peername": ("192.0.2.1", 1), "socket": Mock(family=socket.AF_UNIX)})
        self.rng, self.protocol = rng, protocol
        self.countdown, self.replies, self.closed = rng.randint(1, 10), b"", False

    def carried(self, data):
        self.countdown -= 1
        return damaged(self.rng, data) if self.countdown == 0 and data else data

    def send(self, data):
        sent = self.carried(bytes(data))
        cut = self.rng.randint(0, len(sent))
        for part in (sent[:cut], sent[cut:]):
            if part and not self.closed:
                try:
                    self.protocol.data_received(part)
                except Exception as error:  # the client would take some of them for its own
                    raise AssertionError("the server raised an exception") from error
        return len(data)

    def recv(self, size):
        data, self.replies = self.replies, b""
        return data

    def write(self, data):
        self.replies += self.carried(data)

    def set_protocol(self, protocol):
        self.protocol = protocol

    def is_closing(self):
        return self.closed

    def close(self):
        self.closed = True

    sendall, abort = send, close


@pytest.mark.sampled
@pytest.mark.parametrize(("seed", "rounds"), RUNS)
def test_damaged_logins(database, admin, certificates, seed, rounds):
    policy = AuthPolicy("password", certificate=ServerCertificate(certificates.cert, certificates.key))
    outcomes = Counter()

    async def run():
        for number in range(rounds):
            rng = random.Random(f"{seed} {number}")
            password, mode = rng.choice(["sesame", "wrong"]), rng.choice(["disable", "disable", "require"])
            target = parse_target(f"exdb://ann:{password}@localhost/?sslmode={mode}")
            auth = Authenticator(policy, lambda: database.engine.dictionary.access)
            open_session = Mock(side_effect=OperationalError("admitted"))
            service = Mock(logins=set(), refusal=lambda *_, **__: None, open_session=open_session)
            service.database, service.free_connections = database, 1
            pipe = Pipe(rng, Login(service, auth))
            pipe.protocol.connection_made(pipe)
            with pytest.raises(Error) as caught:
                log_in(WireSocket(pipe), target.addresses[0], target, read_options(target))
            pipe.protocol.connection_lost(None)
            assert not service.logins and not auth.pending
            assert not open_session.called or (password, open_session.call_args.args[1]) == ("sesame", "ann"), number
            outcomes["admitted" if open_session.called else caught.value.sqlstate] += 1

    asyncio.run(run())
    assert {"admitted", "28P01", "08P01", "08001"} <= set(outcomes), outcomes


@pytest.mark.parametrize(("seed", "rounds"), RUNS)
def test_damaged_urls(seed, rounds):
    rng, rejected = random.Random(seed), 0
    for _ in range(rounds):
        text = mutated(rng, "exdb://ann:sesame@localhost:1,127.0.0.1/db?sslmode=require&sslrootcert=~/ca&heartbeat=1")
        try:
            read_options(parse_target(str(text)))
        except InterfaceError:
            rejected += 1
    assert 0 < rejected < rounds
