CREATE TABLE t (a int PRIMARY KEY, b text NOT NULL DEFAULT '');
INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, 'three');
DO $$ DECLARE x int; y text; n int; BEGIN
  RAISE NOTICE '%', found;
  SELECT INTO x, y a, b FROM t ORDER BY a; GET DIAGNOSTICS n = ROW_COUNT; RAISE NOTICE '% % % %', x, y, found, n;
  WITH i AS (INSERT INTO t VALUES (4) RETURNING a) SELECT a FROM i INTO x;
  UPDATE t SET b = b WHERE a > x; RAISE NOTICE '% %', x, found;
  PERFORM * FROM t; GET CURRENT DIAGNOSTICS y := ROW_COUNT; RAISE NOTICE '% %', found, y;
  CREATE TEMP TABLE made AS SELECT x AS v; INSERT INTO made VALUES (5) RETURNING v INTO x;
  EXECUTE 'DELETE FROM made WHERE false'; RAISE NOTICE '% %', x, found;
  EXECUTE 'INSERT INTO made VALUES ($1); SELECT sum(v) FROM made' USING 6 INTO x; RAISE NOTICE '%', x;
  EXECUTE ''; DROP TABLE made;
  DELETE FROM t RETURNING a INTO x;
END $$;
--> NOTICE: f
--> NOTICE: 1 one t 1
--> NOTICE: 4 f
--> NOTICE: t 4
--> NOTICE: 5 t
--> NOTICE: 15
--> ERROR P0003: query returned more than one row
--> PL/pgSQL function inline_code_block line 11 at SQL statement
DO $$ BEGIN SELECT 1; END $$;
--> ERROR 42601: query has no destination for result data
--> PL/pgSQL function inline_code_block line 1 at SQL statement
DO $$ DECLARE x int; BEGIN UPDATE t SET b = b INTO x; END $$;
--> ERROR 42601: INTO used with a command that cannot return data
--> PL/pgSQL function inline_code_block line 1 at SQL statement
DO $$ DECLARE x int; BEGIN SELECT a INTO STRICT x FROM t; END $$;
--> ERROR P0003: query returned more than one row
--> PL/pgSQL function inline_code_block line 1 at SQL statement
DO $$ #print_strict_params on
DECLARE x int; k int := 9; s text := 'it''s'; BEGIN SELECT a INTO STRICT x FROM t WHERE a = k AND b = s; END $$;
--> ERROR P0002: query returned no rows
--> parameters: k = '9', s = 'it''s'
--> PL/pgSQL function inline_code_block line 2 at SQL statement
DO $$ BEGIN EXECUTE NULL; END $$;
--> ERROR 22004: query string argument of EXECUTE is null
--> PL/pgSQL function inline_code_block line 1 at EXECUTE
DO $$ BEGIN EXECUTE 'COMMIT'; END $$;
--> ERROR 0A000: EXECUTE of transaction commands is not implemented
--> PL/pgSQL function inline_code_block line 1 at EXECUTE
DO $$ BEGIN SAVEPOINT s; END $$;
--> ERROR 0A000: unsupported transaction command in PL/pgSQL
--> PL/pgSQL function inline_code_block line 1 at SQL statement
DO $$ BEGIN EXECUTE 'SELECT 1 INTO u'; END $$;
--> ERROR 0A000: EXECUTE of SELECT ... INTO is not implemented
--> PL/pgSQL function inline_code_block line 1 at EXECUTE
DO $$ BEGIN PERFORM * FROM nowhere; END $$;
--> ERROR 42P01: relation "nowhere" does not exist
--> PL/pgSQL function inline_code_block line 1 at PERFORM
DO $$ DECLARE c CURSOR (low int, high int) FOR SELECT a, b FROM t WHERE a BETWEEN low AND high ORDER BY a;
  u refcursor; r record; x int; n int; BEGIN
  OPEN c (high := 2, low := 1); FETCH c INTO r; RAISE NOTICE '% %', c, r; CLOSE c;
  FOR q IN c(2, 3) LOOP RAISE NOTICE '%', q.b; END LOOP;
  OPEN u SCROLL FOR EXECUTE 'SELECT a FROM t WHERE a >= $1 ORDER BY a' USING 1;
  FETCH LAST FROM u INTO x; RAISE NOTICE '%', x; FETCH PRIOR FROM u INTO x; RAISE NOTICE '%', x;
  FETCH ABSOLUTE x - 1 FROM u INTO x; RAISE NOTICE '%', x; MOVE FORWARD ALL IN u; GET DIAGNOSTICS n = ROW_COUNT;
  FETCH u INTO x; RAISE NOTICE '% % %', n, x, found; MOVE BACKWARD 2 FROM u; MOVE u; FETCH RELATIVE 0 FROM u INTO x;
  RAISE NOTICE '%', x; OPEN c(1, 1); OPEN c(1, 1);
END $$;
--> NOTICE: c (1,one)
--> NOTICE: two
--> NOTICE: three
--> NOTICE: 3
--> NOTICE: 2
--> NOTICE: 1
--> NOTICE: 2 <NULL> f
--> NOTICE: 3
--> ERROR 42P03: cursor "c" already in use
--> PL/pgSQL function inline_code_block line 9 at OPEN
DO $$ DECLARE u refcursor; BEGIN CLOSE u; END $$;
--> ERROR 22004: cursor variable "u" is null
--> PL/pgSQL function inline_code_block line 1 at CLOSE
CREATE FUNCTION opened(c refcursor) RETURNS refcursor LANGUAGE plpgsql AS $$ BEGIN OPEN c FOR SELECT a FROM t ORDER BY a; RETURN c; END $$;
BEGIN;
SELECT opened('mine');
--> mine
FETCH 2 FROM mine;
--> 1
--> 2
COMMIT;
DO $$ BEGIN RAISE WARNING 'w %', NULL; RAISE INFO USING MESSAGE = 'i'; RAISE DEBUG 'hidden'; RAISE division_by_zero; END $$;
--> WARNING: w <NULL>
--> INFO: i
--> ERROR 22012: division_by_zero
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ BEGIN RAISE SQLSTATE 'ZZ123' USING DETAIL = 'some ' || 1; END $$;
--> ERROR ZZ123: ZZ123
--> some 1
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ BEGIN RAISE 'text' USING ERRCODE = 'unique_violation', MESSAGE = 'again'; END $$;
--> ERROR 42601: RAISE option already specified: MESSAGE
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ BEGIN RAISE 'text' USING ERRCODE = 'nonsense'; END $$;
--> ERROR 42704: unrecognized exception condition "nonsense"
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ BEGIN RAISE 'text' USING HINT = NULL; END $$;
--> ERROR 22004: RAISE statement option cannot be null
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ BEGIN RAISE; END $$;
--> ERROR 0Z002: RAISE without parameters cannot be used outside an exception handler
--> PL/pgSQL function inline_code_block line 1 at RAISE
DO $$ BEGIN ASSERT true; ASSERT NULL, 'is ' || 'null'; EXCEPTION WHEN others THEN NULL; END $$;
--> ERROR P0004: is null
--> PL/pgSQL function inline_code_block line 1 at ASSERT
CREATE FUNCTION failing(n int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE stack text;
BEGIN
  GET DIAGNOSTICS stack = PG_CONTEXT; RAISE NOTICE '%', replace(stack, E'\n', ' < ');
  RAISE check_violation USING MESSAGE = 'bad', DETAIL = 'd', HINT = 'h', COLUMN = 'c', TABLE = 't', DATATYPE = 'y';
END $$;
DO $$ DECLARE x int := 0; d text; h text; c text; k text; y text; BEGIN
  BEGIN
    INSERT INTO t VALUES (10); x := 1;
    PERFORM failing(1);
  EXCEPTION WHEN division_by_zero OR SQLSTATE '22003' THEN RAISE 'no';
  WHEN integrity_constraint_violation THEN
    GET STACKED DIAGNOSTICS d = PG_EXCEPTION_DETAIL, h = PG_EXCEPTION_HINT, c = PG_EXCEPTION_CONTEXT, k = CONSTRAINT_NAME, y = PG_DATATYPE_NAME;
    RAISE NOTICE '% % % % % [%] % %', x, SQLSTATE, SQLERRM, d, h, k, y, replace(c, E'\n', ' < ');
  END;
  RAISE NOTICE '%', (SELECT count(*) FROM t);
  BEGIN INSERT INTO t VALUES (1); EXCEPTION WHEN unique_violation THEN
    GET STACKED DIAGNOSTICS k = CONSTRAINT_NAME, c = TABLE_NAME, y = SCHEMA_NAME; RAISE NOTICE '% % %', k, c, y;
  END;
  BEGIN
    x := failing(2);
  EXCEPTION WHEN others THEN
    BEGIN x := x / (x - 1); EXCEPTION WHEN data_exception THEN RAISE NOTICE '%', SQLSTATE; END;
    RAISE NOTICE '%', SQLSTATE;
    RAISE;
  END;
END $$;
--> NOTICE: PL/pgSQL function failing(integer) line 4 at GET DIAGNOSTICS < SQL statement "SELECT failing(1)" < PL/pgSQL function inline_code_block line 4 at PERFORM
--> NOTICE: 1 23514 bad d h [] y PL/pgSQL function failing(integer) line 5 at RAISE < SQL statement "SELECT failing(1)" < PL/pgSQL function inline_code_block line 4 at PERFORM
--> NOTICE: 3
--> NOTICE: t_pkey t public
--> NOTICE: PL/pgSQL function failing(integer) line 4 at GET DIAGNOSTICS < PL/pgSQL function inline_code_block line 15 at assignment
--> NOTICE: 22012
--> NOTICE: 23514
--> ERROR 23514: bad
--> d
--> PL/pgSQL function failing(integer) line 5 at RAISE
--> PL/pgSQL function inline_code_block line 15 at assignment
CREATE FUNCTION fib(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
  IF n < 2 THEN RETURN n; END IF; RETURN fib(n - 1) + fib(n - 2);
END $$;
SELECT fib(10);
--> 55
DO $$ BEGIN
  CREATE FUNCTION late() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
  FOR i IN 2..3 LOOP
    RAISE NOTICE '%', late();
    EXECUTE format('CREATE OR REPLACE FUNCTION late() RETURNS int LANGUAGE plpgsql AS ''BEGIN RETURN %s; END''', i);
  END LOOP;
END $$;
--> NOTICE: 1
--> NOTICE: 2
