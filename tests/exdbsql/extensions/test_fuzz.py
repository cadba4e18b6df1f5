"""The text and binary input of every type of every manifest, with damaged samples."""

import random

import pytest
from typed_samples import SAMPLES, definitions

import exdbsql
from exdbsql.common.binary_values import binary_codec
from exdbsql.schema.types import codec
from exdbsql.schema.types.sql_types import SqlType

STATES = {"42601", "42704", "42602", "54000", "54001", "08P01", "0A000", "3F000"}
"""The errors outside class 22: syntax, unknown names, limits, and what is refused by name."""
PIECES = [
    *"()[]{},:'\"\\ \t\n-+.*&|!<>=/019aAbxeé_\x7f\N{ARABIC-INDIC DIGIT THREE}\N{NO-BREAK SPACE}",
    *("=>", "<->", "NULL", "NaN", "infinity", "empty", "1e400", "99999999999999999999", "2147483647", "16384", "''"),
]
BYTES = [*(bytes([byte]) for byte in (0, 1, 2, 3, 4, 8, 0x7F, 0x80, 0xFF)), b"\xff" * 4, b"\x7f\xff\xff\xff", b"\0" * 4]


def damaged(draw, samples, pieces):
    data = draw.choice(samples)
    for _ in range(draw.randint(1, 3)):
        at, piece, other = draw.randint(0, len(data)), draw.choice(pieces), draw.choice(samples)
        kept = data[at:]
        ends = [piece + kept, piece + kept[len(piece) :], kept[1:], other[draw.randint(0, len(other)) :], kept[:0]]
        data = data[:at] + draw.choice(ends)
    return data


def inputs(definition, seed, count):
    """Pairs of a text and a binary input."""
    draw, texts, kind = random.Random(seed), SAMPLES[definition.short_name], SqlType(definition.name)
    binaries = [binary_codec(kind).encode(kind.parse(text)) for text in texts]
    yield from ((piece * 5000, piece.encode() * 5000) for piece in ("(", "!", "{", "1", '"', "a&"))
    for _ in range(count):
        yield damaged(draw, texts, PIECES), damaged(draw, binaries, BYTES)


@pytest.mark.sampled
@pytest.mark.parametrize("count", [100, pytest.param(50_000, marks=pytest.mark.soak)])
@pytest.mark.parametrize("definition", definitions(), ids=lambda one: one.short_name)
def test_input_is_refused_or_round_trips(definition, count):
    kind = SqlType(definition.name)
    decode = binary_codec(kind).decode
    states = STATES | {"42622"} if kind.name in ("ltree", "lquery", "ltxtquery") else STATES  # a long label
    states = states | {"23514"} if kind.name == "earth" else states
    for text, data in inputs(definition, count, count):
        for read, given in ((kind.parse, text), (decode, data)):
            try:
                value = read(given)
            except exdbsql.DatabaseError as error:
                assert error.sqlstate.startswith("22") or error.sqlstate in states, given
                continue
            shown, stored = str(value), codec.unpack(codec.pack(value))
            assert (stored, hash(stored), str(stored)) == (value, hash(value), shown), given
            if read is kind.parse:
                assert str(kind.parse(shown)) == shown, given
