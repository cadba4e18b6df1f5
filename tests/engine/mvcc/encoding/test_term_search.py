"""Searches in postings and spans on disk find exactly what a model finds, and read little else."""

from random import Random

import pytest

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.encoding.span_keys import encode_span, overlapping
from exdbsql.engine.mvcc.encoding.term_search import find
from exdbsql.engine.mvcc.indexing.operator_classes import AtLeast, Prefix, Term, all_of, exactly
from exdbsql.engine.mvcc.indexing.term_search import Matches
from exdbsql.schema.types.key_encoding import encode_key

SHARES = {"all": 1, "ab": 0.5, "abc": 0.2, "b": 0.05, "rare": 0.005, "none": 0}


@pytest.fixture
def space():
    disk = Disk()
    yield disk.new_space()
    disk.close()


@pytest.fixture
def rows(space):
    random = Random(1).random
    rows = {encode_key(n): {term for term, share in SHARES.items() if random() < share} for n in range(800)}
    space.write((encode_key(0) + encode_key(term) + key, key) for key, terms in rows.items() for term in terms)
    return rows


@pytest.fixture
def entries_read(monkeypatch):
    entries, read = [], KeySpace.read

    def recording(*arguments):
        entries.extend((batch := read(*arguments))[0])
        return batch

    monkeypatch.setattr(KeySpace, "read", recording)
    return entries


def random_search(random, depth):
    if depth == 0 or random.random() < 0.3:
        return random.choice([*map(Term, SHARES), Prefix("ab"), Prefix("r")])
    parts = tuple(random_search(random, depth - 1) for _ in range(random.randrange(5)))
    return AtLeast(random.randint(1, len(parts) or 1), parts)


def matches(search, terms):
    if isinstance(search, AtLeast):
        return sum(matches(part, terms) for part in search.parts) >= search.count
    return search.term in terms if isinstance(search, Term) else any(one.startswith(search.prefix) for one in terms)


@pytest.mark.sampled
def test_random_searches(space, rows):
    for seed in range(80):
        search = exactly(random_search(Random(seed), 3))
        found = find(space, [(0, search)], 10**6)
        assert (type(found), found) == (Matches, [key for key, terms in rows.items() if matches(search, terms)]), seed


def test_a_rare_term_spares_the_reading_of_a_common_one(space, rows, entries_read):
    assert find(space, [(0, Term("all")), (0, Term("rare"))], 50) == [key for key in rows if "rare" in rows[key]]
    assert 0 < len(entries_read) < 50


def test_searches_with_too_many_rows(space, rows):
    for search in (Term("all"), Prefix("a"), all_of(())):
        assert find(space, [(0, search)], 50) is None
    found = find(space, [(0, exactly(all_of([Prefix("ab"), Prefix("a"), Term("rare")])))], 50)
    assert (type(found), found) == (list, [key for key in rows if "rare" in rows[key]])


def write_spans(space, spans):
    keyed = {encode_key(n): span for n, span in enumerate(spans)}
    space.write((b"p" + encode_span(*map(encode_key, span)) + key, key) for key, span in keyed.items())
    return keyed


@pytest.mark.parametrize("point", [float, lambda n: n / 7, lambda n: ("long" * 50, n)])
def test_random_spans(space, point):
    random = Random(2)
    numbers = [-float("inf"), float("inf"), *(random.randint(-(3**n), 3**n) for n in range(12) for _ in range(4))]
    spans = write_spans(space, [sorted(map(point, random.choices(numbers, k=2))) for _ in range(200)])
    for _ in range(100):
        start, stop = map(point, random.choices(numbers, k=2))
        expected = [key for key, (low, high) in spans.items() if high >= start and low < stop]
        assert sorted(overlapping(space, b"p", encode_key(start), encode_key(stop))) == expected


def test_a_long_span_does_not_lengthen_searches(space, entries_read):
    write_spans(space, [(0, 10**9), *((10 * n, 10 * n + 9) for n in range(3000))])
    assert len(list(overlapping(space, b"p", encode_key(25_001), encode_key(25_002)))) == 2
    assert len(entries_read) < 50
