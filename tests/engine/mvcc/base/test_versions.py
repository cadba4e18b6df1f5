"""Version chains: what they answer, and what trimming and thinning leave."""

from hypothesis import given
from hypothesis import strategies as st

from exdbsql import load_dictionary
from exdbsql.engine.mvcc.base.snapshots import Readers
from exdbsql.engine.mvcc.base.versions import THIN_AFTER, Chain, links, longer, row_at, thinned, trimmed
from exdbsql.engine.mvcc.places import new_table


def chain_of(versions: list[int]) -> Chain | None:
    chain: Chain | None = None
    for number, version in enumerate(versions):
        chain = longer(chain, version, (number,))
    return chain


def test_a_snapshot_sees_the_state_before_the_first_change_after_it() -> None:
    chain = chain_of([3, 5, 9])
    newest = (3,)
    assert [row_at("key", chain, newest, snapshot) for snapshot in (2, 3, 4, 5, 8, 9)] == [
        (0,),
        (1,),
        (1,),
        (2,),
        (2,),
        (3,),
    ]


def seen_by(snapshots):
    return Readers(list(snapshots), [(one, one) for one in snapshots]).overlap_test()


@given(st.lists(st.tuples(st.integers(0, 20), st.integers(0, 5)), min_size=1), st.integers(-1, 25), st.integers(1, 6))
def test_a_span_reads_every_version_between_its_ends(spans, begin, length):
    spans = [(low, low + more) for low, more in spans]
    read = {version for low, high in spans for version in range(low, high + 1)}
    assert Readers([], spans).overlap_test()(begin, begin + length) == bool(read & {*range(begin, begin + length)})


def test_no_chain_means_the_newest_row() -> None:
    assert row_at("key", None, (1,), 0) == (1,)
    assert row_at("key", None, None, 0) is None


@given(st.sets(st.integers(1, 50), min_size=1), st.sets(st.integers(0, 50), min_size=1))
def test_trimming_and_thinning_keep_what_open_snapshots_see(changes: set[int], snapshots: set[int]) -> None:
    versions, open_snapshots = sorted(changes), sorted(snapshots)
    chain = chain_of(versions)
    assert chain is not None
    newest = (len(versions),)
    for shorter in (thinned(chain, seen_by(snapshots)), trimmed(chain, open_snapshots[0])):
        for snapshot in open_snapshots:
            assert row_at("key", shorter, newest, snapshot) == row_at("key", chain, newest, snapshot)


@given(st.sets(st.integers(1, 50), min_size=1), st.sets(st.integers(0, 50), min_size=1))
def test_thinning_leaves_no_more_links_than_snapshots(changes: set[int], snapshots: set[int]) -> None:
    chain = chain_of(sorted(changes))
    assert chain is not None
    kept = thinned(chain, seen_by(snapshots))
    assert len(links(kept)) <= len(snapshots)
    assert kept is not None and kept[0] == chain[0]


def test_keys_that_share_a_chain_share_it_when_it_is_thinned() -> None:
    store = new_table(load_dictionary("CREATE TABLE t (k int PRIMARY KEY, v int)").tables["t"], 0)
    for version in range(1, THIN_AFTER + 1):
        store.changed_at = version
        store.apply(store, version, {key: (key, version) for key in range(20)})
    store.storage.thin(seen_by([2]))
    assert len(set(map(id, store.storage._chains.values()))) == 1 and len(links(store.storage._chains[0])) == 1
    assert store.rows_at(2) == {key: (key, 2) for key in range(20)}
