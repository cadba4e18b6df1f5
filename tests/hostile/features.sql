CREATE TABLE product (
  id integer PRIMARY KEY,
  name text NOT NULL,
  price numeric(10, 2),
  tags text[],
  details jsonb
)

INSERT INTO product VALUES
  (1, 'lamp', 19.90, '{light,home}', '{"watt": 40, "sizes": [1, 2]}'),
  (2, 'desk', 249.00, '{home,office}', '{"legs": 4}'),
  (3, 'pen', 1.20, '{office}', NULL),
  (4, 'chair', 99.50, '{home,office}', '{"legs": 4, "colour": "red"}')

CREATE TABLE sale (day date, product_id integer, quantity integer)

INSERT INTO sale VALUES
  ('2024-03-01', 1, 2), ('2024-03-01', 3, 10), ('2024-03-02', 2, 1), ('2024-03-02', 3, 5), ('2024-03-03', 4, 4)

SELECT p.name, s.quantity FROM product AS p LEFT JOIN sale AS s ON s.product_id = p.id ORDER BY p.id, s.day

SELECT p.name, last.day FROM product AS p CROSS JOIN LATERAL
  (SELECT day FROM sale WHERE product_id = p.id ORDER BY day DESC LIMIT 1) AS last ORDER BY p.id

SELECT name FROM product AS p WHERE price > (SELECT avg(price) FROM product)
  OR EXISTS (SELECT 1 FROM sale WHERE product_id = p.id)

SELECT name FROM product WHERE (id, 10) IN (SELECT product_id, quantity FROM sale)

SELECT * FROM sale WHERE (day, product_id) > (DATE '2024-03-01', 2) ORDER BY day, product_id

SELECT (p).name, count(s), json_agg(s) FROM product AS p JOIN sale AS s ON s.product_id = p.id
  WHERE s IS NOT NULL GROUP BY p.id

SELECT count(DISTINCT (day, product_id)), ((array_agg(s ORDER BY quantity DESC))[1]).day FROM sale AS s

WITH RECURSIVE days(day) AS (
  VALUES (DATE '2024-03-01') UNION ALL SELECT day + 1 FROM days WHERE day < '2024-03-04'
) SELECT day, count(sale.day) FROM days LEFT JOIN sale USING (day) GROUP BY day ORDER BY day

WITH gone AS (DELETE FROM sale WHERE quantity < 2 RETURNING *)
  INSERT INTO sale SELECT day, product_id, 2 FROM gone RETURNING *

WITH new AS (INSERT INTO product (id, name) VALUES (1, 'lamp') ON CONFLICT DO NOTHING RETURNING id)
  SELECT id FROM new UNION ALL SELECT id FROM product WHERE id = 1

SELECT id FROM product EXCEPT SELECT product_id FROM sale

SELECT day, product_id, sum(quantity), grouping(day, product_id) FROM sale GROUP BY ROLLUP (day, product_id)
  ORDER BY 1, 2

SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY price),
  string_agg(name, ', ' ORDER BY name) FILTER (WHERE price > 10) FROM product

SELECT day, quantity, sum(quantity) OVER w, rank() OVER (ORDER BY quantity DESC),
  avg(quantity) OVER (ORDER BY day RANGE BETWEEN INTERVAL '1 day' PRECEDING AND CURRENT ROW)
FROM sale WINDOW w AS (PARTITION BY product_id ORDER BY day) ORDER BY day

SELECT product_id, quantity FROM sale ORDER BY quantity DESC FETCH FIRST 2 ROWS WITH TIES

SELECT DISTINCT ON (product_id) product_id, day FROM sale
  ORDER BY product_id, day DESC NULLS LAST OFFSET 1 FETCH FIRST 2 ROWS ONLY

SELECT p.name, t.tag, t.n FROM product AS p, unnest(p.tags) WITH ORDINALITY AS t(tag, n) ORDER BY p.id, t.n

SELECT * FROM jsonb_to_recordset('[{"a": 1, "b": "x"}, {"a": 2}]') AS r(a integer, b text)

SELECT count(*) FROM sale TABLESAMPLE BERNOULLI (10) REPEATABLE (1)

DELETE FROM sale WHERE ctid NOT IN (SELECT min(ctid) FROM sale GROUP BY day, product_id, quantity)

INSERT INTO product (id, name) VALUES (1, 'lamp') ON CONFLICT (id) DO UPDATE SET name = product.name
  RETURNING xmin, xmax = 0 AS inserted

INSERT INTO product (id, name, price) VALUES (3, 'pen', 1.50)
  ON CONFLICT (id) DO UPDATE SET price = excluded.price RETURNING *

UPDATE product SET (price, tags[2]) = (price * 1.1, 'sale') FROM sale
  WHERE sale.product_id = product.id AND quantity = 4 RETURNING product.name, sale.day

MERGE INTO product USING (VALUES (4, 'armchair'), (5, 'shelf')) AS new(id, name) ON product.id = new.id
WHEN MATCHED THEN UPDATE SET name = new.name WHEN NOT MATCHED THEN INSERT (id, name) VALUES (new.id, new.name)

COPY (SELECT id, name FROM product ORDER BY id) TO '/dev/null' (FORMAT csv, HEADER)

PREPARE cheaper (numeric) AS SELECT name FROM product WHERE price < $1

EXECUTE cheaper (20)

EXPLAIN ANALYZE SELECT * FROM product WHERE id = 1

SELECT name LIKE ANY (ARRAY['l%', 'd%']),
  name SIMILAR TO '(lamp|pen)', price IS DISTINCT FROM 1.20, details IS JSON OBJECT FROM product

SELECT count(pg_advisory_xact_lock(k)) FROM generate_series(1, 3) AS k

SELECT tags[1], tags[1:1], tags || 'new'::text, tags @> '{home}', 'office' = ANY (tags) FROM product ORDER BY id

SELECT name, jsonb_path_query_array(details, '$.sizes[*] ? (@ > 1)') FROM product
  WHERE details @? '$ ? (@.watt > 20 || @.legs == 4)'

SELECT details -> 'sizes' -> 0, details ->> 'colour', details @> '{"legs": 4}', details ? 'watt',
  details || '{"new": true}' FROM product

SELECT day + INTERVAL '1 month', day - DATE '2024-01-01', extract(isodow FROM day), date_trunc('month', day) FROM sale

SELECT (DATE '2024-01-01', INTERVAL '1 month') OVERLAPS (DATE '2024-01-31', DATE '2024-02-28')

SELECT TIMESTAMPTZ '2024-03-01 12:00+00' AT TIME ZONE 'Europe/Berlin'

SELECT timetz '09:30+02' AT TIME ZONE 'UTC'

SELECT day, isfinite(day) FROM sale WHERE day < 'infinity'

SET DateStyle = 'ISO, DMY'

SELECT '12.50'::numeric(6, 1), CAST('{1,2}' AS integer[]), DATE '2024-03-01'::text, (details -> 'watt')::integer
  FROM product WHERE id = 1

SELECT U&'caf\00E9', $$it's$$, 'a'::char(3) = 'a '

SELECT B'1100' & X'A', 44::bit(8), ('x' || substr(md5('a'), 1, 8))::bit(32)::integer;

CREATE TABLE author (name text COLLATE "sv-x-icu")

CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)

SELECT lo_get(lo_from_bytea(0, 'a scanned page'), 2, 7)

SELECT ifnull(len(name), 0) FROM product WHERE id == 1 LIMIT 0, 5

SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_catalog.pg_attribute
  WHERE attrelid = 'product'::regclass ORDER BY attnum
