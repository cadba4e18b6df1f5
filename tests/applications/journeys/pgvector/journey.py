"""Each node copies a third of the vectors, and then finds the same neighbors as NumPy."""

import os
import sys

import numpy as np
import psycopg
from pgvector.psycopg import register_vector

step = sys.argv[1]
vectors = np.random.default_rng(1).standard_normal((3000, 64), dtype=np.float32)
if step == "create":
    psycopg.connect(os.environ["URL"], autocommit=True).execute("CREATE DATABASE pgvector_python_test")
connection = psycopg.connect(os.environ["URL"], dbname="pgvector_python_test", autocommit=True)
connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
register_vector(connection)

if step == "create":
    connection.execute("CREATE TABLE passage (id integer PRIMARY KEY, embedding vector(64))")
    connection.execute("CREATE INDEX ON passage USING hnsw (embedding vector_cosine_ops) WITH (m = 8)")
elif step == "write":
    with connection.cursor().copy("COPY passage FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(["integer", "vector"])
        for number in range(int(os.environ["NODE"]), len(vectors), 3):
            copy.write_row((number, vectors[number]))
else:
    for query in vectors[:20] + 0.5:
        rows = connection.execute("SELECT * FROM passage ORDER BY embedding <-> %s LIMIT 5", (query,)).fetchall()
        nearest = np.linalg.norm(vectors - query, axis=1).argsort()[:5]
        assert [(number, vector.to_list()) for number, vector in rows] == [(n, vectors[n].tolist()) for n in nearest]
