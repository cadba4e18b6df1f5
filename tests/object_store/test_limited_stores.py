"""Stores that lack conditional writes or bulk deletes, or that demand checksums."""

import random

import pytest
from limited_store import serving

import exdbsql
from exdbsql.backup.stores import PART_BYTES, open_store

pytestmark = pytest.mark.usefixtures("keys")


@pytest.mark.parametrize("checksums", ["refused", "required"])
@pytest.mark.parametrize("conditions", ["obeyed", "ignored", "refused"])
def test_an_archive_continues_over_starts(tmp_path, conditions, checksums):
    with serving(conditions, checksums) as server:
        for n in range(3):
            with exdbsql.connect(tmp_path / "db", archive=server.url) as con:
                con.execute(f"CREATE TABLE t{n} AS SELECT 1")
                con.commit()
        assert exdbsql.restore(server.url, tmp_path / "copy").rows == 3
        assert exdbsql.verify(server.url).warnings == []
    assert sum(name.endswith(".backup") for name in server.objects) == 1
    assert sum(".after-" in name for name in server.objects) == (0 if conditions == "obeyed" else 2)
    assert sorted(name for name in server.written if "/probe-" not in name) == sorted(server.objects)


@pytest.mark.parametrize("megabytes", [9, 5 * PART_BYTES >> 20])
def test_a_first_upload_in_parts_is_repeated_with_checksums(megabytes):
    chunks = [random.Random(n).randbytes(1 << 20) for n in range(megabytes)]
    with serving(checksums="required") as server:
        open_store(server.url).put("large", chunks, create=True)
    assert server.objects["shop/large"] == b"".join(chunks)


@pytest.mark.parametrize("checksums", ["refused", "required"])
def test_objects_are_deleted_one_at_a_time(checksums):
    with serving(checksums=checksums) as server:
        store = open_store(server.url)
        for name in "old", "new":
            store.put(name, [b"data"])
        store.delete("old")
        store.delete("missing")
    assert list(server.objects) == ["shop/new"]
