"""Long keys with a common prefix must not fill memory with block indexes."""

from contextlib import closing

from exdbsql.engine.disk.disk import Disk


def test_the_index_of_a_file_stays_small():
    keys = [b"folder/" * 300 + b"%05d" % n for n in range(2000)]
    with closing(Disk()) as disk:
        space = disk.new_space()
        space.write((key, key) for key in keys)
        disk.flush()
        assert space.get_many(keys) == keys
        assert disk.rocks.figure("block-cache-pinned-usage") < sum(map(len, keys)) / 20
