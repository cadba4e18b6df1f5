"""The table and column that RowDescription names for each result column, on exdbsql and on PostgreSQL."""

ORIGINS = {
    "SELECT *, 1, a + 0, b AS c FROM w": "w.a w.b - - w.b",
    "SELECT (a), a::int, a::bigint, b::text, coalesce(a), +a FROM w": "w.a w.a - - - -",
    "SELECT y, x.* FROM w AS x (z, y) WHERE z = 1": "w.b w.a w.b",
    "SELECT * FROM (SELECT b, a + 1 AS c FROM (SELECT * FROM w ORDER BY a LIMIT 3) i) o": "w.b -",
    "SELECT * FROM v": "v.x v.y",
    "SELECT s.y FROM (SELECT DISTINCT y FROM v) s": "v.y",
    "WITH c (p, q) AS (SELECT * FROM w) SELECT q, p FROM c": "w.b w.a",
    "WITH RECURSIVE c AS (SELECT a FROM w UNION SELECT a FROM c) SELECT a FROM c": "-",
    "SELECT a FROM w UNION ALL SELECT a FROM w": "-",
    "SELECT a, count(*), max(b), rank() OVER (ORDER BY a) FROM w GROUP BY a ORDER BY 2": "w.a - - -",
    "SELECT a FROM w GROUP BY ROLLUP (a)": "w.a",
    "SELECT * FROM w JOIN u USING (a)": "w.a w.b u.d u.m",
    "SELECT j.a, d FROM (w RIGHT JOIN u USING (a)) j": "u.a u.d",
    "SELECT a, b FROM w FULL JOIN u USING (a)": "- w.b",
    "SELECT l.*, g FROM w, LATERAL (SELECT w.b) l, generate_series(1, 2) g": "w.b -",
    "SELECT b, (SELECT d FROM u WHERE u.a = w.a) FROM w ORDER BY a + 1 LIMIT 1": "w.b -",
    "SELECT b, generate_series(1, a) FROM w": "w.b -",
    "SELECT b FROM w FOR UPDATE": "w.b",
    "SELECT b, random() FROM w ORDER BY a LIMIT 1": "w.b -",
    "INSERT INTO w VALUES (1) RETURNING b, a + 1": "w.b -",
    "UPDATE w SET b = 'x' FROM u WHERE u.a = w.a RETURNING w.*, d": "w.a w.b u.d",
    "WITH c AS (DELETE FROM w RETURNING b) SELECT * FROM c": "w.b",
    "DECLARE c CURSOR WITH HOLD FOR SELECT b FROM w; FETCH c": "w.b",
}
NAME = "SELECT relname || '.' || attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE c.oid = %s AND attnum = %s"


def origins(pg, sql):
    result = [pg.execute(part) for part in sql.split(";")][-1].pgresult
    places = [(result.ftable(n), result.ftablecol(n)) for n in range(result.nfields)]
    return " ".join("-" if place == (0, 0) else pg.execute(NAME, place).fetchone()[0] for place in places)


def test_origins(pg):
    pg.execute("CREATE TEMP TABLE u (gone int, d date, a int, m int[]); ALTER TABLE u DROP gone")
    pg.execute("CREATE TEMP VIEW v (x) AS SELECT a, b || '' AS y FROM w")
    assert {sql: origins(pg, sql) for sql in ORIGINS} == ORIGINS
    result = pg.execute("SELECT relname FROM pg_class LIMIT 0").pgresult
    assert (result.ftable(0), result.ftablecol(0)) == (1259, 2)
