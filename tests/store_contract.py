"""The tests that every kind of store passes. The fixture `locate` turns a name into a path or URL."""

import hashlib
import random
import tracemalloc
from contextlib import contextmanager

import pytest

import exdbsql
from exdbsql.backup.encryption import Keys
from exdbsql.backup.stores import PART_BYTES, open_store


@contextmanager
def fails(sqlstate, match=None):
    with pytest.raises(exdbsql.Error, match=match) as raised:
        yield raised
    assert raised.value.sqlstate == sqlstate, raised.value


def new_key(path):
    """Write a file as age-keygen does, and return the public key."""
    key = pytest.importorskip("pyrage").x25519.Identity.generate()
    path.write_text(f"# public key: {key.to_public()}\n{key}\n")
    return str(key.to_public())


class StoreContract:
    @pytest.fixture(params=["plain", "encrypted"])
    def store(self, request, locate, tmp_path):
        keys = Keys(new_key(tmp_path / "key"), tmp_path / "key") if request.param == "encrypted" else None
        return open_store(locate("störe 1"), keys)

    def test_create_replace_and_delete(self, store):
        store.put("a/b", [b"1", b"", b"2"], create=True)
        with fails("58P02", "a/b already exists"):
            store.put("a/b", [b"3"], create=True)
        with store.open("a/b") as file:
            assert file.read() == b"12"
        store.put("a/b", [b"4"], head=b"head")
        data = b"".join(store.stream("a/b"))
        assert data.startswith(b"head") and list(store.list()) == ["a/b"]
        for _ in range(2):
            store.delete("a/b")
        with fails("58P01", "a/b does not exist"), store.open("a/b"):
            pass

    def test_listing_is_ordered_by_name(self, locate):
        store = open_store(locate("store"))
        assert list(store.list()) == []
        names = ["b", "a0", "a/2/x", "a/10", "a/1/y", "a/1/x", "a.b"]
        for name in names:
            store.put(name, [b"1"])
        for folder in ("", "a/", "a/1/", "c/"):
            for after in ("", "a", "a/", "a/1/xx", *names):
                expected = sorted(name for name in names if name.startswith(folder) and name > after)
                assert list(store.list(folder[:-1], after)) == expected, (folder, after)

    @pytest.mark.parametrize("size", [1, PART_BYTES + 100_000])
    def test_an_interrupted_put_keeps_the_earlier_object(self, store, size):
        def chunks():
            yield bytes(size)
            raise KeyboardInterrupt

        store.put("a", [b"old"])
        with pytest.raises(KeyboardInterrupt):
            store.put("a", chunks())
        with store.open("a") as file:
            assert file.read() == b"old"

    @pytest.mark.slow
    def test_a_large_object_is_streamed(self, store):
        chunks = [random.Random(0).randbytes(999_983)] * 80
        tracemalloc.start()
        try:
            store.put("a", chunks, create=True)
            with store.open("a") as file:
                digest = hashlib.file_digest(file, "sha1").digest()
            assert (peak := tracemalloc.get_traced_memory()[1]) < 6 * PART_BYTES, peak
        finally:
            tracemalloc.stop()
        assert digest == hashlib.sha1(b"".join(chunks)).digest()

    def test_backup_verify_and_restore(self, locate, tmp_path):
        place, recipients = locate("a.backup"), [new_key(tmp_path / name) for name in "abc"][:2]
        open_store(locate("")).put("letter", [b"Dear"])
        with exdbsql.connect() as con:
            con.autocommit = True
            con.execute("CREATE TABLE t AS SELECT 47")
            assert con.backup(place) == exdbsql.verify(place).backup
            with exdbsql.connect() as other, fails("55000", "backup of another database"):
                other.backup(place)
            con.backup(place, recipients=recipients)
            with fails("55000", "its database is unknown"):
                con.backup(place, recipients=recipients)
            info = con.backup(place, recipients=recipients, replace=True)
            with fails("55000", "exists and is encrypted"):
                con.backup(place)
            with fails("55000", "exists and is not a backup"):
                con.backup(locate("letter"), recipients=recipients)
        for identity, message in ((None, "is encrypted"), (tmp_path / "c", "for another key")):
            with pytest.raises(exdbsql.InvalidParameterError, match=message):
                exdbsql.verify(place, identity=identity)
        assert exdbsql.verify(place, identity=tmp_path / "a").backup == info
        exdbsql.restore(place, tmp_path / "copy", identity=tmp_path / "b")
        with exdbsql.connect(tmp_path / "copy") as copy:
            assert copy.execute("TABLE t").fetchall() == [(47,)]
