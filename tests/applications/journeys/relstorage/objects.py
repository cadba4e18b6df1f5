"""Writes objects and blobs on all nodes. Packing must remove the large object of a deleted blob."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg2
import transaction
from BTrees.Length import Length
from BTrees.OOBTree import BTree
from psycopg2.extensions import make_dsn, parse_dsn
from ZODB.blob import Blob
from ZODB.config import databaseFromString

CONFIGURATION = """%import relstorage
<zodb>
<relstorage>
blob-dir blobs{}
shared-blob-dir false
<postgresql>
dsn {}
</postgresql>
</relstorage>
</zodb>"""
URLS = os.environ["URLS"].split()
nodes = [databaseFromString(CONFIGURATION.format(at, make_dsn(**parse_dsn(url)))) for at, url in enumerate(URLS)]


def write(node):
    connection = nodes[node].open()
    for number in range(10):
        for attempt in transaction.manager.attempts(50):
            with attempt:
                connection.root.tree[node, number] = number
                connection.root.total.change(1)
    connection.close()


content = os.urandom(300_000)
with nodes[0].transaction() as c:
    c.root.tree, c.root.total, c.root.kept, c.root.deleted = BTree(), Length(), Blob(content), Blob(b"wax")
with ThreadPoolExecutor(3) as pool:
    list(pool.map(write, range(3)))
with nodes[1].transaction() as c:
    assert (len(c.root.tree), c.root.total()) == (30, 30)
    del c.root.deleted
nodes[0].pack(time.time() + 1)
with nodes[2].transaction() as c, c.root.kept.open() as file:
    assert file.read() == content
cursor = psycopg2.connect(URLS[1]).cursor()
cursor.execute("SELECT length(lo_get(oid)) FROM pg_largeobject_metadata")
assert cursor.fetchall() == [(len(content),)]
