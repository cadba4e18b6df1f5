CREATE TABLE t (a int PRIMARY KEY, b text);
INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, NULL);
DO $$ <<top>> DECLARE x int := 1; y ALIAS FOR x; BEGIN
  <<inner>> DECLARE x int := x + 10; BEGIN RAISE NOTICE '% % % %', x, top.x, y, "inner".x; EXIT inner; RAISE 'no'; END inner;
  FOR i IN REVERSE 10..1 BY 4 LOOP x := x * i; END LOOP;
  RAISE NOTICE '% %', x, found;
  FOR i IN 1..0 LOOP END LOOP;
  RAISE NOTICE '%', found;
END top $$;
--> NOTICE: 11 1 1 11
--> NOTICE: 120 t
--> NOTICE: f
DO $$ DECLARE s text := ''; BEGIN
  <<a>> FOR i IN 1..4 LOOP
    <<b>> BEGIN
      <<c>> FOR j IN 1..4 LOOP
        BEGIN
          WHILE true LOOP
            CONTINUE c WHEN j = 1; EXIT b WHEN i = 1; CONTINUE a WHEN i = 2 AND j = 3; EXIT a WHEN i = 4; EXIT;
          END LOOP;
          INSERT INTO t VALUES (i * 10 + j);
        EXCEPTION WHEN others THEN RAISE; END;
        s := s || i || j || ' ';
      END LOOP;
    END;
    s := s || '/';
  END LOOP;
  RAISE NOTICE '%', s;
END $$;
--> NOTICE: /22 32 33 34 /
DELETE FROM t WHERE a > 3 RETURNING a;
--> 22
--> 32
--> 33
--> 34
DO $$ DECLARE a int := 1; b int := 2; c int := 3; d int := 4; e int := 5; n int; BEGIN
  FOR i IN 1..6 LOOP a := b + 1; b := c + 1; c := d + 1; d := e + 1; e := n; RAISE NOTICE '%', a; END LOOP;
END $$;
--> NOTICE: 3
--> NOTICE: 5
--> NOTICE: 7
--> NOTICE: 9
--> NOTICE: <NULL>
--> NOTICE: <NULL>
CREATE FUNCTION kind(x int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN
  CASE x WHEN 1, 2 THEN RETURN 'small'; WHEN (SELECT max(a) FROM t) THEN RETURN 'max'; WHEN 4 THEN NULL; END CASE;
END $$;
SELECT kind(2), kind(3);
--> small|max
SELECT kind(4);
--> ERROR 2F005: control reached end of function without RETURN
--> PL/pgSQL function kind(integer)
SELECT kind(NULL);
--> ERROR 20000: case not found
--> PL/pgSQL function kind(integer) line 2 at CASE
DO $$ BEGIN
  IF NULL THEN RAISE 'no'; ELSIF 1 IN (2, 3) THEN RAISE 'no'; ELSEIF 'ab' LIKE 'a%' THEN RAISE NOTICE 'like'; END IF;
  CASE WHEN false THEN SELECT missing FROM nowhere; ELSE RAISE NOTICE 'else'; END CASE;
  IF 1 THEN RAISE NOTICE 'through text'; END IF;
  IF count(*) = 3 FROM t THEN RAISE NOTICE 'with FROM'; END IF;
  IF false THEN RAISE NOTICE '%', 1 / 0; END IF;
END $$;
--> NOTICE: like
--> NOTICE: else
--> NOTICE: through text
--> NOTICE: with FROM
DO $$ BEGIN FOR i IN 1..NULL LOOP END LOOP; END $$;
--> ERROR 22004: upper bound of FOR loop cannot be null
--> PL/pgSQL function inline_code_block line 1 at FOR with integer loop variable
DO $$ BEGIN FOR i IN 1..3 BY 0 LOOP END LOOP; END $$;
--> ERROR 22023: BY value of FOR loop must be greater than zero
--> PL/pgSQL function inline_code_block line 1 at FOR with integer loop variable
DO $$ DECLARE x int; s int[]; r t; a int; b text; BEGIN
  FOREACH x IN ARRAY ARRAY[[1, 2], [3, NULL]] LOOP RAISE NOTICE '%', x; END LOOP;
  FOREACH s SLICE 1 IN ARRAY ARRAY[[1, 2], [3, 4]] LOOP RAISE NOTICE '%', s; END LOOP;
  FOREACH r IN ARRAY (SELECT array_agg(t ORDER BY t.a) FROM t) LOOP RAISE NOTICE '%', r.b; END LOOP;
  FOREACH a, b IN ARRAY ARRAY[(1, 'x')::t, NULL] LOOP RAISE NOTICE '% %', a, b; END LOOP;
  FOREACH x IN ARRAY '{}'::int[] LOOP END LOOP;
  RAISE NOTICE '%', found;
  FOREACH x SLICE 1 IN ARRAY ARRAY[1] LOOP END LOOP;
END $$;
--> NOTICE: 1
--> NOTICE: 2
--> NOTICE: 3
--> NOTICE: <NULL>
--> NOTICE: {1,2}
--> NOTICE: {3,4}
--> NOTICE: one
--> NOTICE: two
--> NOTICE: <NULL>
--> NOTICE: 1 x
--> NOTICE: <NULL> <NULL>
--> NOTICE: f
--> ERROR 42804: FOREACH ... SLICE loop variable must be of an array type
--> PL/pgSQL function inline_code_block line 8 at FOREACH over array
DO $$ DECLARE r record; x int := 5; y text; BEGIN
  FOR r IN SELECT * FROM t ORDER BY a LOOP RAISE NOTICE '% %', r.a + 1, r; END LOOP;
  FOR x, y IN EXECUTE 'SELECT a, b FROM t WHERE a > $1 ORDER BY a' USING 1 LOOP RAISE NOTICE '% %', x, y; END LOOP;
  FOR x IN SELECT 1 WHERE false LOOP END LOOP;
  RAISE NOTICE '% %', x, found;
  FOR r IN UPDATE t SET b = b WHERE a = 1 RETURNING b LOOP RAISE NOTICE '%', r.b; END LOOP;
  FOR r IN UPDATE t SET b = b LOOP END LOOP;
END $$;
--> NOTICE: 2 (1,one)
--> NOTICE: 3 (2,two)
--> NOTICE: 4 (3,)
--> NOTICE: 2 two
--> NOTICE: 3 <NULL>
--> NOTICE: <NULL> f
--> NOTICE: one
--> ERROR 42P11: cannot open UPDATE query as cursor
--> PL/pgSQL function inline_code_block line 7 at FOR over SELECT rows
CREATE PROCEDURE add(INOUT total int, n int, OUT note text) LANGUAGE plpgsql AS $$ BEGIN
  total := total + n; note := 'added'; INSERT INTO t VALUES (total);
  IF n = 1 THEN COMMIT; ELSE ROLLBACK; END IF;
END $$;
CREATE PROCEDURE twice(INOUT x int) LANGUAGE plpgsql AS $$ BEGIN x := x * 2; END $$;
CALL twice(4);
--> 8
DO $$ DECLARE x bigint := 0; y int := 10; s text; c CURSOR FOR SELECT a FROM t WHERE a < 3 ORDER BY a; BEGIN
  FOR r IN c LOOP CALL add(y, r.a, note => s); RAISE NOTICE '% %', y, s; END LOOP;
  CALL twice(y); RAISE NOTICE '%', y;
  CALL twice(3);
END $$;
--> NOTICE: 11 added
--> NOTICE: 13 added
--> NOTICE: 26
--> ERROR 42601: procedure parameter "x" is an output parameter but corresponding argument is not writable
--> PL/pgSQL function inline_code_block line 4 at CALL
SELECT a FROM t WHERE a > 3;
--> 11
DO $$ DECLARE s bigint := 0; BEGIN
  FOR i IN REVERSE 9000..1 BY 3 LOOP s := s + i % 7; EXIT WHEN i < 100; END LOOP;
  RAISE NOTICE '% % %', s, found, abs(-s);
END $$;
--> NOTICE: 8904 t 8904
