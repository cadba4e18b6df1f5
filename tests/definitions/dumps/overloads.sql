-- Objects that overload or hide built-in ones. Each view shows by its rows which objects it uses.
CREATE SCHEMA s;
CREATE TABLE t (n numeric, f float8, i integer, x text, a integer[], u uuid);
INSERT INTO t VALUES (1.256, 2.5, 3, 'Ab', '{1,2}', '00000000-0000-0000-0000-000000000001');
CREATE TABLE s.t (i integer);
INSERT INTO s.t VALUES (7);

-- These definitions precede the overloads.
CREATE DOMAIN early_domain AS integer DEFAULT round(4, 1) CHECK (round(VALUE, 1) > 0);
CREATE TABLE early (
    i integer DEFAULT round(2, 1) CHECK (round(i, 1) > 0 AND i + 0.5 > 0),
    a integer[] DEFAULT '{5}' CHECK (cardinality(a) = 1),
    d early_domain,
    g numeric GENERATED ALWAYS AS (round(i / 3.0, 2) + cardinality(a)) STORED
);
CREATE UNIQUE INDEX early_index ON early (round(i, 1)) WHERE lower('A') = 'a';
CREATE STATISTICS early_statistics ON round(i, 1) FROM early;
INSERT INTO early (i) VALUES (5), (6);
CREATE POLICY early ON early USING (round(i, 1) > (SELECT max(round(t.n, 1)) FROM t));
CREATE VIEW early_calls AS
SELECT round(n, 2) AS r, round(i, 2) AS ri, lower(x), cardinality(a), abs(i), point(i, i)::text AS p FROM t;
CREATE VIEW early_groups AS SELECT max(i), sum(i), sum(i) OVER () AS w, round(i, 1) FROM t GROUP BY i, round(i, 1);
CREATE VIEW early_from AS SELECT * FROM generate_series(1::smallint, 2), unnest(ARRAY[1]);
CREATE VIEW early_operators AS
SELECT i + n * 2 AS plus, -f + 1 AS minus, x || i AS joined, i < n AS less, i BETWEEN n AND 4 AS inside,
       i IN (n, 3.0) AS listed, (i, i) < (n, n) AS pairs
FROM t;
CREATE FUNCTION early_return(i integer, k numeric = round(1, 1)) RETURNS numeric RETURN round(i, 1) + k;
CREATE FUNCTION early_atomic(integer) RETURNS numeric BEGIN ATOMIC SELECT 1; SELECT round($1, 1) + max(i) FROM t; END;
CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER early BEFORE INSERT ON early FOR EACH ROW WHEN (round(new.i, 1) < 0) EXECUTE FUNCTION skip();
CREATE AGGREGATE early_aggregate(integer) (SFUNC = mod, STYPE = integer, INITCOND = '11', FINALFUNC = abs);
CREATE OPERATOR ### (RIGHTARG = integer, FUNCTION = abs);
CREATE AGGREGATE early_sum(integer) (SFUNC = int4pl, STYPE = integer);
CREATE OPERATOR #< (LEFTARG = integer, RIGHTARG = integer, FUNCTION = gcd);

CREATE FUNCTION gcd(integer, integer) RETURNS integer IMMUTABLE RETURN -10;
CREATE FUNCTION s.gcd(integer, integer) RETURNS integer IMMUTABLE RETURN -11;
CREATE FUNCTION int4pl(integer, integer) RETURNS integer IMMUTABLE RETURN -12;
CREATE AGGREGATE built_in_gcd(integer) (SFUNC = gcd, STYPE = integer, INITCOND = '6');
CREATE AGGREGATE a_public_gcd(integer) (SFUNC = public.gcd, STYPE = integer);
CREATE AGGREGATE s_gcd(integer) (SFUNC = s.gcd, STYPE = integer);
CREATE OPERATOR #<< (LEFTARG = integer, RIGHTARG = integer, FUNCTION = public.int4pl);
CREATE VIEW late_support AS
SELECT early_sum(i), built_in_gcd(i), a_public_gcd(i), s_gcd(i), 4 #< 6 AS built_in, 4 #<< 6 AS own FROM t;

CREATE FUNCTION round(float8, integer) RETURNS numeric IMMUTABLE RETURN -round($1::numeric, $2);
CREATE FUNCTION lower(text) RETURNS text IMMUTABLE RETURN 'public';
CREATE FUNCTION cardinality(integer[]) RETURNS integer IMMUTABLE RETURN -1;
CREATE FUNCTION point(integer, integer) RETURNS text IMMUTABLE RETURN 'public';
CREATE FUNCTION mod(integer, smallint) RETURNS integer IMMUTABLE RETURN -9;
CREATE FUNCTION abs(boolean) RETURNS integer IMMUTABLE RETURN -8;
CREATE FUNCTION generate_series(smallint, integer) RETURNS SETOF integer LANGUAGE sql AS 'SELECT -1';
CREATE FUNCTION unnest(integer[]) RETURNS SETOF integer LANGUAGE sql AS 'SELECT -2';
CREATE FUNCTION s.abs(text) RETURNS text IMMUTABLE RETURN 's';
CREATE FUNCTION own(integer) RETURNS text IMMUTABLE RETURN 'public';
CREATE FUNCTION s.own(numeric) RETURNS text IMMUTABLE RETURN 's';
CREATE FUNCTION larger(uuid, uuid) RETURNS uuid IMMUTABLE RETURN greatest($1, $2);
CREATE AGGREGATE max(uuid) (SFUNC = larger, STYPE = uuid);
CREATE AGGREGATE sum(integer) (SFUNC = mod, STYPE = integer, INITCOND = '-7', FINALFUNC = abs);
CREATE FUNCTION plus(integer, numeric) RETURNS numeric IMMUTABLE RETURN -3;
CREATE FUNCTION less(integer, numeric) RETURNS boolean IMMUTABLE RETURN NULL::boolean;
CREATE FUNCTION minus(float8) RETURNS float8 IMMUTABLE RETURN 100;
CREATE FUNCTION joined(text, integer) RETURNS text IMMUTABLE RETURN 'public';
CREATE OPERATOR + (LEFTARG = integer, RIGHTARG = numeric, FUNCTION = plus);
CREATE OPERATOR < (LEFTARG = integer, RIGHTARG = numeric, FUNCTION = less);
CREATE OPERATOR = (LEFTARG = integer, RIGHTARG = numeric, FUNCTION = less);
CREATE OPERATOR >= (LEFTARG = integer, RIGHTARG = numeric, FUNCTION = less);
CREATE OPERATOR - (RIGHTARG = float8, FUNCTION = minus);
CREATE OPERATOR || (LEFTARG = text, RIGHTARG = integer, FUNCTION = joined);
CREATE OPERATOR #### (RIGHTARG = boolean, FUNCTION = abs);
CREATE TABLE date (i integer);
CREATE TYPE point AS ENUM ('here');
CREATE TABLE pg_am (amname text);

CREATE TABLE late (
    n numeric DEFAULT round(1.256, 2) CHECK (round(n, 1) > 0),
    f float8 DEFAULT round(2.5::float8, 1) CHECK (round(f, 1) > 0),
    x text DEFAULT public.lower('A') CHECK (public.lower('B') = x AND lower('B') = 'b'),
    g numeric GENERATED ALWAYS AS (round(n, 1) * round(f, 0)) STORED,
    d public.date DEFAULT ROW(1)::public.date,
    p public.point DEFAULT 'here',
    q pg_catalog.point DEFAULT '(1,2)'
);
CREATE VIEW late_calls AS
SELECT round(n, 2) AS r, round(f, 2) AS rf, lower(x), public.lower(x) AS l, cardinality(a), own(i), s.own(i) AS o FROM t;
CREATE VIEW late_groups AS
SELECT max(i), max(u) AS u, sum(i), public.sum(i) AS s, public.sum(1) OVER () AS w, early_aggregate(i) FROM t;
CREATE VIEW late_from AS SELECT * FROM generate_series(1::smallint, 2), generate_series(1, 2) AS g, unnest(ARRAY[1]);
CREATE VIEW late_operators AS
SELECT i + n AS plus, i OPERATOR(pg_catalog.+) n AS built_in, OPERATOR(public.-) f AS minus, ### i AS a, #### true AS b FROM t;
CREATE VIEW late_routines AS SELECT early_return(2), early_atomic(2);
CREATE VIEW late_types AS
SELECT (ROW(1)::public.date).i, '2020-01-01'::date AS d, 'here'::public.point AS p, '(1,2)'::pg_catalog.point AS q;
CREATE VIEW late_relations AS WITH t AS (SELECT 0 AS i)
SELECT t.i, a.i AS a, b.i AS b, EXISTS (TABLE public.pg_am) AS own, EXISTS (TABLE pg_catalog.pg_am) AS system
FROM t, public.t AS a, s.t AS b;
CREATE VIEW late_rows AS SELECT t = ROW(7)::public.date AS same FROM s.t;
SET search_path = s, public;
CREATE VIEW public.late_path AS SELECT abs(i), abs(x) AS x, own(i), own(n) AS n FROM public.t;
CREATE TABLE public.late_path_table (i integer DEFAULT abs(-1) CHECK (abs(i) = 1));
SET search_path = public, pg_catalog;
CREATE VIEW late_hidden AS SELECT lower(x), pg_catalog.lower(x) AS built_in, -f AS minus FROM t;
RESET search_path;
