"""Holds the threads that save unshipped rows, and ends a node as a power failure would."""

import shutil
import threading

from crash_images import copy_at_one_moment
from exdbsql.replication.detached import unshipped_rows
from waiting import DEADLINE_S


def hold_saves(monkeypatch):
    """Give each save a thread, which waits for the returned event before it reads a row."""
    released, write = threading.Event(), unshipped_rows._Script._write

    def held(script, pause):
        assert released.wait(DEADLINE_S)
        write(script, pause)

    monkeypatch.setattr(unshipped_rows, "FEW_BYTES", 0)
    monkeypatch.setattr(unshipped_rows._Script, "_write", held)
    return released


def lose_power(nodes, node_id, released):
    """Restart an idle node from the files that it has now. An orderly close would finish its saves."""
    folder, image = nodes.folder / str(node_id), nodes.folder / "image"
    copy_at_one_moment(folder, image)
    released.set()
    nodes.crash(node_id)
    shutil.rmtree(folder)
    image.rename(folder)
    nodes.start(node_id)
    nodes.ready()


def saved_scripts(nodes, node_id):
    """Wait for the saves of a node, and return the texts of its scripts."""
    engine = nodes.databases[node_id].engine
    engine.await_saved_drops(engine.unsaved_drops)
    return [path.read_text() for path in (nodes.folder / str(node_id)).glob("discarded-*.sql")]
