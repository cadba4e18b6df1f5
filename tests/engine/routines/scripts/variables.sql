CREATE TYPE pair AS (x int, y varchar(3));
CREATE TYPE nest AS (p pair, list int[]);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE DOMAIN present AS int NOT NULL;
CREATE TABLE t (a int PRIMARY KEY, b numeric(4, 1), c positive);
INSERT INTO t VALUES (1, 1.5, 1), (2, 2.5, 2);
DO $$ DECLARE i int := 2.5; n t.b%TYPE := 1.26; m n%TYPE := '3.14'; s text := true; b bool := 1; d date := '2020-01-02'::text;
  c char(3) := 'a'; f real := 4.7; BEGIN
  RAISE NOTICE '% % % % % % [%] % %%', i, n, m, s, b, d, c, f;
  i := '12'::text; s := ARRAY[1, 2]; RAISE NOTICE '% %', i, s;
  i := 2147483647; i := i + 1;
END $$;
DO $$ DECLARE v varchar(2); s text := 'abc'; BEGIN v := s; END $$;
DO $$ DECLARE x int NOT NULL := 1; BEGIN SELECT a INTO x FROM t WHERE false; END $$;
DO $$ DECLARE x int NOT NULL := NULL; BEGIN END $$;
DO $$ DECLARE x positive := 1; BEGIN x := x - 1; END $$;
DO $$ DECLARE r t%ROWTYPE; BEGIN r.c := 0; END $$;
DO $$ DECLARE x present; BEGIN END $$;
DO $$ DECLARE x int; BEGIN x := 1 / 0; END $$;
DO $$ DECLARE x int; BEGIN x := a FROM t; END $$;
DO $$ DECLARE x int; BEGIN x := (SELECT 1 / (a - 1) FROM t WHERE a = 1); END $$;
DO $$ DECLARE p pair; n nest; r t%ROWTYPE; BEGIN
  RAISE NOTICE '% % %', p, p.x, p IS NULL;
  p.y := 'ab'; n.p.x := 3; n.list[1] := 7; n.list[2] := 8; RAISE NOTICE '% %', p, n;
  p := ROW(1.6, 'z'); n.p := p; RAISE NOTICE '% %', n, (n.p).y;
  p := '(5,q)'; RAISE NOTICE '%', to_json(p);
  SELECT * INTO r FROM t WHERE a = 2; r.a := 3; INSERT INTO t SELECT r.*; INSERT INTO t VALUES (r.a + 1, r.b);
  SELECT 9 INTO p; RAISE NOTICE '%', p;
  SELECT 1, 'k' INTO r.a, p.y; RAISE NOTICE '% %', r, p;
  p := NULL; RAISE NOTICE '%', p;
  p.z := 1;
END $$;
DO $$ DECLARE r record; BEGIN
  FOR i IN 1..2 LOOP
    EXECUTE CASE i WHEN 1 THEN 'SELECT 1 AS k, 2 AS v' ELSE 'SELECT 1.5 AS v' END INTO r;
    r.v := r.v * 3; RAISE NOTICE '% % %', r, r.v, (SELECT count(*) FROM t WHERE a < r.v - 2);
  END LOOP;
  r := ROW(1, 'a'); RAISE NOTICE '%', r.f2;
  SELECT * INTO r FROM t WHERE false; RAISE NOTICE '% %', r, r.a;
  r := (1, 'x')::pair; r.y := 'new'; RAISE NOTICE '%', row_to_json(r);
  RAISE NOTICE '%', r.missing;
END $$;
DO $$ DECLARE r record; BEGIN RAISE NOTICE '% %', r, r IS NULL; RAISE NOTICE '%', r.a; END $$;
DO $$ DECLARE a int[]; b int[]; m int[] := '{{1,2},{3,4}}'; j jsonb := '{"k": [1]}'; ps pair[] := '{}'; n int := 3; BEGIN
  FOR i IN 1..4 LOOP a[i] := coalesce(a[i - 1], 1) * 2; END LOOP;
  b := a; a[2] := 0; a[6] := 1; RAISE NOTICE '% % % % %', a, b, a[0], a[2:n], array_length(a, 1);
  a[2:n] := '{7,8}'; a[1] := a[3]; a := a || 5; a := array_append(a, NULL); RAISE NOTICE '% %', a, cardinality(a);
  m[2][1] := 9; j['k'][1] := '2'; j['n'] := '"x"'; ps[1].x := 1; ps[1].y := 'y'; ps[2] := (2, 'z');
  RAISE NOTICE '% % % %', m, j, ps, ps[2].y;
  m := m || ARRAY[5, 6]; RAISE NOTICE '% %', m, array_length(m, 2);
  a[NULL] := 1;
END $$;
DO $$ DECLARE a int := 1; BEGIN PERFORM a FROM t; END $$;
DO $$ #variable_conflict use_variable
DECLARE a int := 7; BEGIN RAISE NOTICE '%', (SELECT max(a) FROM t); END $$;
DO $$ #variable_conflict use_column
DECLARE a int := 7; t text := 'x'; BEGIN RAISE NOTICE '% %', (SELECT max(a) FROM t), (SELECT min(t.a) FROM t); END $$;
DO $$ DECLARE a text COLLATE "C" := 'a'; abort int := 1; "Q" int = 2; BEGIN abort = "Q" + abort; RAISE NOTICE '% %', a < 'B', abort; END $$;
CREATE FUNCTION same(anyelement, VARIADIC rest int[]) RETURNS anyelement LANGUAGE plpgsql AS $$
DECLARE v $1%TYPE := $1; r ALIAS FOR $0; BEGIN r := v; RAISE NOTICE '% %', same.rest, $2[1]; RETURN r; END $$;
SELECT same(1.5, 1), same('a'::text, 2, 3), same((1, 'a')::pair, 4)::text;
CREATE FUNCTION outs(a int, OUT b int, INOUT c text, OUT p pair) LANGUAGE plpgsql AS $$ BEGIN b := a; c := c || $2; p.x := 1; END $$;
SELECT b, c, p::text FROM outs(1, 'c');
CREATE FUNCTION rows_of(n int) RETURNS TABLE (k int, v text) LANGUAGE plpgsql AS $$ DECLARE c int; BEGIN
  k := 0; RETURN NEXT; RETURN QUERY SELECT a, 'q' FROM t WHERE a <= n ORDER BY a; GET DIAGNOSTICS c = ROW_COUNT;
  RETURN QUERY EXECUTE 'SELECT $1, $2::text' USING c, found;
  IF n = 2 THEN RETURN QUERY SELECT 1, 2; ELSIF n = 3 THEN RETURN QUERY SELECT 1; END IF;
END $$;
SELECT * FROM rows_of(1);
SELECT * FROM rows_of(2);
SELECT * FROM rows_of(3);
CREATE FUNCTION made(n int) RETURNS pair LANGUAGE plpgsql AS $$ BEGIN
  CASE n WHEN 1 THEN RETURN (1, 'a'::varchar(3)); WHEN 2 THEN RETURN NULL; WHEN 3 THEN RETURN (1, 2); ELSE RETURN n; END CASE;
END $$;
SELECT made(1)::text, made(2);
SELECT made(3);
SELECT made(4);
CREATE FUNCTION number(s text) RETURNS positive LANGUAGE plpgsql AS $$ BEGIN RETURN s; END $$;
SELECT number('4');
SELECT number('0');
CREATE FUNCTION anything() RETURNS SETOF record LANGUAGE plpgsql AS $$ BEGIN RETURN NEXT (1, 2); RETURN QUERY SELECT 3, 4; END $$;
SELECT * FROM anything() AS (a int, b int);
