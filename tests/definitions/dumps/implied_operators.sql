-- Syntax that implies a built-in operator, before the user-defined operators that fit better.
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE DOMAIN amount AS integer DEFAULT nullif(1, 2.0) CHECK (VALUE IS NOT DISTINCT FROM 1.0);
CREATE TABLE t (
    i integer DEFAULT 1, n numeric DEFAULT 1, v varchar DEFAULT 'a', m mood DEFAULT 'sad', a integer[] DEFAULT '{1}',
    d amount,
    g numeric GENERATED ALWAYS AS (nullif(i, n)) STORED,
    CHECK (CASE i WHEN n THEN true ELSE false END)
);
ALTER TABLE t ADD CHECK (nullif(a, a) IS NULL) NOT VALID;
CREATE INDEX ON t (nullif(v, v)) WHERE i IS DISTINCT FROM n;
CREATE POLICY p ON t USING (m IS NOT DISTINCT FROM 'sad');
CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW WHEN (new.i IS DISTINCT FROM new.n) EXECUTE FUNCTION skip();
CREATE FUNCTION f(i integer, n numeric) RETURNS numeric RETURN nullif(i, n);
INSERT INTO t DEFAULT VALUES;
CREATE MATERIALIZED VIEW kept AS SELECT nullif(m, m) AS k FROM t;
CREATE VIEW converted AS
SELECT nullif(i, n) AS c1, nullif(v, 'a') AS c2, i + 0 IS DISTINCT FROM n AS c3, v IS NOT DISTINCT FROM v AS c4,
       (i, 2) IS DISTINCT FROM (n, 2) AS c5, (i, i) IN ((n, n), (2, 3)) AS c6, (i, i) IN (SELECT n, n FROM t) AS c7,
       nullif(d, d) AS c8
FROM t;
CREATE VIEW implied AS
SELECT *, f(i, n), CASE i WHEN n THEN 1 END AS e1, CASE m WHEN 'sad' THEN 1 END AS e2, nullif(a, a) AS e3,
       (SELECT count(*) FROM t JOIN (SELECT n AS i, m FROM t) AS u USING (i, m)) AS e4,
       (SELECT count(*) FROM t NATURAL JOIN t AS u) AS e5
FROM t, kept, converted;

DO $$ DECLARE pair text[]; BEGIN
    FOREACH pair SLICE 1 IN ARRAY '{{int,numeric},{varchar,varchar},{mood,mood},{int[],int[]},{amount,amount}}'::text[] LOOP
        EXECUTE format('CREATE FUNCTION never(%s, %s) RETURNS boolean IMMUTABLE RETURN false', VARIADIC pair);
        EXECUTE format('CREATE OPERATOR = (LEFTARG = %s, RIGHTARG = %s, FUNCTION = never)', VARIADIC pair);
    END LOOP;
END $$;
CREATE VIEW result AS SELECT *, i = n AS own FROM implied;
