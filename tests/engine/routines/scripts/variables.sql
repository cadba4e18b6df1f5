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
--> NOTICE: 3 1.3 3.1 true t 2020-01-02 [a  ] 4.7 %
--> NOTICE: 12 {1,2}
--> ERROR 22003: integer out of range
--> PL/pgSQL function inline_code_block line 5 at assignment
DO $$ DECLARE v varchar(2); s text := 'abc'; BEGIN v := s; EXCEPTION WHEN others THEN RAISE NOTICE '%', SQLERRM; END $$;
--> NOTICE: value too long for type character varying(2)
DO $$ DECLARE x int NOT NULL := 1; BEGIN SELECT a INTO x FROM t WHERE false; END $$;
--> ERROR 22004: null value cannot be assigned to variable "x" declared NOT NULL
--> PL/pgSQL function inline_code_block line 1 at SQL statement
DO $$ DECLARE x int NOT NULL := NULL; BEGIN END $$;
--> ERROR 22004: null value cannot be assigned to variable "x" declared NOT NULL
--> PL/pgSQL function inline_code_block line 1 during statement block local variable initialization
DO $$ DECLARE x positive := 1; BEGIN x := x - 1; END $$;
--> ERROR 23514: value for domain positive violates check constraint "positive_check"
--> PL/pgSQL function inline_code_block line 1 at assignment
DO $$ DECLARE r t%ROWTYPE; BEGIN r.c := 0; END $$;
--> ERROR 23514: value for domain positive violates check constraint "positive_check"
--> PL/pgSQL function inline_code_block line 1 at assignment
DO $$ DECLARE x present; BEGIN END $$;
--> ERROR 23502: domain present does not allow null values
--> PL/pgSQL function inline_code_block line 1 during statement block local variable initialization
DO $$ DECLARE x int; BEGIN x := 1 / 0; END $$;
--> ERROR 22012: division by zero
--> PL/pgSQL assignment "x := 1 / 0"
--> PL/pgSQL function inline_code_block line 1 at assignment
DO $$ DECLARE x int; BEGIN x := a FROM t; END $$;
--> ERROR 21000: query returned more than one row
--> query: x := a FROM t
--> PL/pgSQL function inline_code_block line 1 at assignment
DO $$ DECLARE x int; BEGIN x := (SELECT 1 / (a - 1) FROM t WHERE a = 1); END $$;
--> ERROR 22012: division by zero
--> PL/pgSQL assignment "x := (SELECT 1 / (a - 1) FROM t WHERE a = 1)"
--> PL/pgSQL function inline_code_block line 1 at assignment
DO $$ DECLARE p pair; n nest; r t%ROWTYPE; BEGIN
  RAISE NOTICE '% % %', p, p.x, p IS NULL;
  p.y := 'ab'; n.p.x := 3; n.list[1] := 7; n.list[2] := 8; RAISE NOTICE '% %', p, n;
  p := ROW(1.6, 'z'); n.p := p; RAISE NOTICE '% %', n, (n.p).y;
  p := '(5,q)'; RAISE NOTICE '%', to_json(p);
  SELECT * INTO r FROM t WHERE a = 2; r.a := 3; INSERT INTO t SELECT r.*; INSERT INTO t VALUES (r.a + 1, r.b);
  SELECT 9 INTO p; RAISE NOTICE '%', p;
  SELECT 1, 'k' INTO r.a, p.y; RAISE NOTICE '% %', r, p;
  p := NULL; RAISE NOTICE '%', p;
  SELECT 1 INTO p.z;
END $$;
--> NOTICE: <NULL> <NULL> t
--> NOTICE: (,ab) ("(3,)","{7,8}")
--> NOTICE: ("(2,z)","{7,8}") z
--> NOTICE: {"x":5,"y":"q"}
--> NOTICE: (9,)
--> NOTICE: (1,2.5,2) (9,k)
--> NOTICE: <NULL>
--> ERROR 42703: record "p" has no field "z"
--> PL/pgSQL function inline_code_block line 10 at SQL statement
DO $$ DECLARE r record; BEGIN
  FOR i IN 1..2 LOOP
    EXECUTE CASE i WHEN 1 THEN 'SELECT 1 AS k, 2 AS v' ELSE 'SELECT 1 AS v, 5 AS k' END INTO r;
    r.v := r.v * 3; RAISE NOTICE '% % %', r, r.v, (SELECT count(*) FROM t WHERE a < r.v - 2);
  END LOOP;
  r := ROW(1, 'a'); RAISE NOTICE '%', r.f1;
  SELECT * INTO r FROM t WHERE false; RAISE NOTICE '% %', r, r.a;
  r := (1, 'x')::pair; r.y := 'new'; RAISE NOTICE '%', row_to_json(r);
  RAISE NOTICE '%', r.missing;
END $$;
--> NOTICE: (1,6) 6 2
--> NOTICE: (3,5) 3 0
--> NOTICE: 1
--> NOTICE: (,,) <NULL>
--> NOTICE: {"x":1,"y":"new"}
--> ERROR 42703: record "r" has no field "missing"
--> SQL expression "r.missing"
--> PL/pgSQL function inline_code_block line 9 at RAISE
DO $$ DECLARE r record; BEGIN RAISE NOTICE '% %', r, r IS NULL; RAISE NOTICE '%', r.a; END $$;
--> NOTICE: <NULL> t
--> ERROR 55000: record "r" is not assigned yet
--> The tuple structure of a not-yet-assigned record is indeterminate.
--> SQL expression "r.a"
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ DECLARE a int[]; b int[]; m int[] := '{{1,2},{3,4}}'; j jsonb := '{"k": [1]}'; ps pair[] := '{}'; n int := 3; BEGIN
  FOR i IN 1..4 LOOP a[i] := coalesce(a[i - 1], 1) * 2; END LOOP;
  b := a; a[2] := 0; a[6] := 1; RAISE NOTICE '% % % % %', a, b, a[0], a[2:n], array_length(a, 1);
  a[2:n] := '{7,8}'; a[1] := a[3]; a := a || 5; a := array_append(a, NULL); RAISE NOTICE '% %', a, cardinality(a);
  m[2][1] := 9; j['k'][1] := '2'; j['n'] := '"x"'; ps[1].x := 1; ps[1].y := 'y'; ps[2] := (2, 'z');
  RAISE NOTICE '% % % %', m, j, ps, ps[2].y;
  m := m || ARRAY[5, 6]; RAISE NOTICE '% %', m, array_length(m, 2);
  a[NULL] := 1;
END $$;
--> NOTICE: {2,0,8,16,NULL,1} {2,4,8,16} <NULL> {0,8} 6
--> NOTICE: {8,7,8,16,NULL,1,5,NULL} 8
--> NOTICE: {{1,2},{9,4}} {"k": [1, 2], "n": "x"} {"(1,y)","(2,z)"} z
--> NOTICE: {{1,2},{9,4},{5,6}} 2
--> ERROR 22004: array subscript in assignment must not be null
--> PL/pgSQL function inline_code_block line 8 at assignment
DO $$ DECLARE a int := 1; BEGIN PERFORM a FROM t; END $$;
--> ERROR 42702: column reference "a" is ambiguous
--> It could refer to either a PL/pgSQL variable or a table column.
--> PL/pgSQL function inline_code_block line 1 at PERFORM
DO $$ #variable_conflict use_variable
DECLARE a int := 7; BEGIN RAISE NOTICE '%', (SELECT max(a) FROM t); END $$;
--> NOTICE: 7
DO $$ #variable_conflict use_column
DECLARE a int := 7; t text := 'x'; BEGIN RAISE NOTICE '% %', (SELECT max(a) FROM t), (SELECT min(t.a) FROM t); END $$;
--> NOTICE: 2 1
DO $$ DECLARE a text COLLATE "C" := 'a'; abort int := 1; "Q" int = 2; BEGIN abort = "Q" + abort; RAISE NOTICE '% %', a < 'B', abort; END $$;
--> NOTICE: f 3
CREATE FUNCTION same(anyelement, VARIADIC rest int[]) RETURNS anyelement LANGUAGE plpgsql AS $$
DECLARE v $1%TYPE := $1; r ALIAS FOR $0; BEGIN r := v; RAISE NOTICE '% %', same.rest, $2[1]; RETURN r; END $$;
SELECT same(1.5, 1), same('a'::text, 2, 3);
--> NOTICE: {1} 1
--> NOTICE: {2,3} 2
--> 1.5|a
CREATE FUNCTION outs(a int, OUT b int, INOUT c text, OUT p pair) LANGUAGE plpgsql AS $$ BEGIN b := a; c := c || $2; p.x := 1; END $$;
SELECT b, c, p::text FROM outs(1, 'c');
--> 1|c1|(1,)
CREATE FUNCTION rows_of(n int) RETURNS TABLE (k int, v text) LANGUAGE plpgsql AS $$ DECLARE c int; BEGIN
  k := 0; RETURN NEXT; RETURN QUERY SELECT a, 'q' FROM t WHERE a <= n ORDER BY a; GET DIAGNOSTICS c = ROW_COUNT;
  RETURN QUERY EXECUTE 'SELECT $1, $2::text' USING c, found;
  IF n = 2 THEN RETURN QUERY SELECT 1, 2; ELSIF n = 3 THEN RETURN QUERY SELECT 1; END IF;
END $$;
SELECT * FROM rows_of(1);
--> 0|
--> 1|q
--> 1|true
SELECT * FROM rows_of(2);
--> ERROR 42804: structure of query does not match function result type
--> Returned type integer does not match expected type text in column 2.
--> SQL statement "SELECT 1, 2"
--> PL/pgSQL function rows_of(integer) line 4 at RETURN QUERY
SELECT * FROM rows_of(3);
--> ERROR 42804: structure of query does not match function result type
--> Number of returned columns (1) does not match expected column count (2).
--> SQL statement "SELECT 1"
--> PL/pgSQL function rows_of(integer) line 4 at RETURN QUERY
CREATE FUNCTION made(n int) RETURNS pair LANGUAGE plpgsql AS $$ BEGIN
  CASE n WHEN 1 THEN RETURN (1, 'a'::varchar(3)); WHEN 2 THEN RETURN NULL; WHEN 3 THEN RETURN (1, 2); ELSE RETURN n; END CASE;
END $$;
SELECT made(1)::text, made(2);
--> (1,a)|
SELECT made(3);
--> ERROR 42804: returned record type does not match expected record type
--> Returned type integer does not match expected type character varying(3) in column 2.
--> PL/pgSQL function made(integer) while casting return value to function's return type
SELECT made(4);
--> ERROR 42804: cannot return non-composite value from function returning composite type
--> PL/pgSQL function made(integer) line 2 at RETURN
CREATE FUNCTION number(s text) RETURNS positive LANGUAGE plpgsql AS $$ BEGIN RETURN s; END $$;
SELECT number('4');
--> 4
SELECT number('0');
--> ERROR 23514: value for domain positive violates check constraint "positive_check"
--> PL/pgSQL function number(text) while casting return value to function's return type
CREATE FUNCTION anything() RETURNS SETOF record LANGUAGE plpgsql AS $$ BEGIN RETURN NEXT (1, 2); RETURN QUERY SELECT 3, 4; END $$;
SELECT * FROM anything() AS (a int, b int);
--> 1|2
--> 3|4
DO $$ DECLARE a int[]; n int := 1; at int; seen text := ''; BEGIN
  FOR i IN 1..900 LOOP
    n := n * 75 % 65537; at := n % (2 + i % 90) - i % 7;
    CASE n % 13 WHEN 0 THEN a := NULL; WHEN 1 THEN a := a || i; WHEN 2 THEN a := coalesce(a); ELSE a[at] := i; END CASE;
    seen := md5(concat_ws(' ', seen, a[at - 1], a[a[at] % 9], array_lower(a, i % 2 + 1), array_upper(a, i % 3),
      array_length(a, 1), cardinality(a), CASE WHEN i % 3 = 0 THEN a END));
  END LOOP;
  RAISE NOTICE '%', seen;
END $$;
--> NOTICE: 4fb269b51a431472d8344e8a25ce9a75
DO $$ DECLARE a int[]; b int[]; BEGIN
  a[2147483645] := 1; a := a || 2; b[-2147483647] := 1; b[-2147483648] := 2;
  BEGIN a[2147483647] := 3; EXCEPTION WHEN program_limit_exceeded THEN RAISE NOTICE '% %', a, b; END;
  BEGIN a := a || 3; EXCEPTION WHEN OTHERS THEN RAISE NOTICE '%', a; END;
END $$;
--> NOTICE: [2147483645:2147483646]={1,2} [-2147483648:-2147483647]={2,1}
--> NOTICE: [2147483645:2147483646]={1,2}
