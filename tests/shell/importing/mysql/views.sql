-- Views whose literal translation would fail or give other answers.
CREATE TABLE t (
  id int PRIMARY KEY, i int, d decimal(8, 2), b bool, s varchar(9), x varchar(9) COLLATE utf8mb4_bin, day date
) CHARSET utf8mb4;
INSERT INTO t VALUES (1, 7, 2.5, 1, 'abc', 'abc', '2024-02-29'), (2, -2, -1.25, 0, 'Zoë', 'ABC', '2023-12-31'),
  (3, NULL, NULL, NULL, NULL, NULL, NULL), (4, 0, 0, 0, 'b_c', '', '2000-01-01');
CREATE VIEW numbers AS SELECT i / 3, d / i, i DIV 2, id MOD i, i * 2000000000, -d, round(d), floor(d), least(i, id),
  cast(d AS signed), b + 1, pow(i, 2) > 4, sqrt(i) IS NULL FROM t;
CREATE VIEW truth AS SELECT NOT i, i IS TRUE, (i > 1) = b, i <=> NULL, if(i, id, b), CASE b WHEN 1 THEN 'y' END FROM t;
CREATE VIEW collations AS SELECT s = 'ABC', x = 'ABC', s = x, s NOT LIKE 'A%', x LIKE 'a%', s < 'B', nullif(s, 'ABC'),
  s IN (SELECT upper(s) FROM t), row_number() OVER (ORDER BY s) FROM t;
CREATE VIEW texts AS SELECT length(s), concat(s, i / 3, day, '\\'), concat_ws('-', s, b), left(s, i), substr(s, 2),
  coalesce(i, 'none'), concat(coalesce(d, 0), ''), trim(LEADING 'a' FROM s), cast(i AS char) FROM t;
CREATE VIEW dates AS SELECT day + INTERVAL i MONTH, day - INTERVAL 2 HOUR, day = '2024-02-29 10:00', dayofweek(day),
  extract(YEAR FROM day), datediff(day, '2024-01-01'), date_format(day, 'Day %e of %M %Y, %H:%i') FROM t;
CREATE VIEW totals AS SELECT avg(d), sum(b), max(b), min(s), max(s), min(x), group_concat(i ORDER BY id) FROM t;
CREATE VIEW joins AS SELECT a.id, c.i FROM t a JOIN t b LEFT JOIN t c ON c.id = -b.i WHERE a.b;
CREATE VIEW nested AS WITH w AS (SELECT d * d AS z FROM t ORDER BY i LIMIT 2) SELECT z / 7 FROM w;
CREATE VIEW counting AS WITH RECURSIVE w (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM w WHERE n < 4) SELECT n FROM w;
CREATE TABLE u (f float, e enum('z', 'A') COLLATE utf8mb4_bin, at datetime) CHARSET utf8mb4;
INSERT INTO u VALUES (1.1, 'A', '2024-01-01 10:00');
CREATE VIEW mixed AS SELECT f IN (1.1, 2), coalesce(f, 0), e = 'a', coalesce(day, at) + INTERVAL 1 DAY,
  9223372036854775808 + i, date_format(day, '%y%Y'), cast(x AS char) = 'ABC',
  CASE WHEN id THEN lower(x) END = 'ABC', CASE x WHEN 'abc' THEN 'q' END = 'Q' FROM t, u;
CREATE VIEW members AS SELECT s IN (SELECT s FROM t UNION ALL SELECT 'q'), i IN (SELECT b FROM t),
  d IN (SELECT i / 3 FROM t) FROM t;
CREATE VIEW unions AS SELECT n / 3, s = 'ABC' FROM (SELECT 1 AS n, s FROM t UNION ALL SELECT d, x FROM t) w;
CREATE VIEW branches AS SELECT i FROM t UNION ALL SELECT d FROM t UNION ALL SELECT s FROM t;
CREATE VIEW first_groups AS SELECT i, count(*) FROM t GROUP BY i LIMIT 2;
CREATE VIEW parts AS SELECT substr(s, i), substr('abc', -i), substr(s, -3, i), substr('abc', 2, i), substr(s, d) FROM t;
CREATE VIEW lists AS SELECT group_concat(DISTINCT i * 2 ORDER BY i * 2), group_concat(DISTINCT x ORDER BY x),
  group_concat(DISTINCT b ORDER BY id DESC SEPARATOR '; '), group_concat(DISTINCT x ORDER BY s) FROM t GROUP BY id = 3;
CREATE VIEW dependent AS SELECT b.s, c.x, count(*) FROM t a JOIN t b LEFT JOIN t c ON c.id = b.i JOIN t d
  WHERE b.id = a.id AND d.id > 1 GROUP BY a.id;
