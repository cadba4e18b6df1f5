"""Writes data/ with release 0.1.0. Run it as `python tests/compatibility/record.py`."""

import json
import pickle
import shutil
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent.parent / "examples")]

import released
import sample_database as sample

import exdbsql

COMMIT = "e820670"
DATA = HERE / "data"
FIRST_PORT = 9340
"""The stored cluster contains its addresses. These ports are outside the range that other tests use."""


def write_json(name, entries):
    lines = (f"{json.dumps(key)}: {json.dumps(value)}" for key, value in entries.items())
    (DATA / name).write_text("{\n" + ",\n".join(lines) + "\n}\n")


def record_standalone(folder):
    with exdbsql.connect(str(folder)) as connection:
        sample.execute(connection, sample.SCHEMA.split(";")[:-1] + sample.FIRST + sample.FILLER + sample.SECOND)
        write_json("rows.json", sample.contents(connection))
        (DATA / "rows.pickle").write_bytes(pickle.dumps(connection.execute("SELECT * FROM item").fetchall()))


def record_cluster(folder):
    cluster = released.MixedCluster(folder)
    cluster.commit = COMMIT
    cluster.initialize(FIRST_PORT, sample.SCHEMA, is_disk=True)
    try:
        cluster.start_all()
        with cluster.connect(0) as connection:
            sample.execute(connection, [*sample.FIRST, "SCATTER spread TO 1", *sample.FILLER, *sample.SECOND])
    finally:
        cluster.stop()
    for log in folder.glob("*.log"):
        log.unlink()


def record():
    for name, write in (("standalone", record_standalone), ("cluster", record_cluster)):
        with tempfile.TemporaryDirectory() as folder:
            write(Path(folder))
            shutil.make_archive(str(DATA / name), "zip", folder)


if __name__ == "__main__":
    released.run("sys.path.append(sys.argv[1]); import record; record.record()", HERE, commit=COMMIT)
