CREATE TABLE t (a int PRIMARY KEY, b text);
INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, NULL);
DO $$ <<top>> DECLARE x int := 1; y ALIAS FOR x; BEGIN
  <<inner>> DECLARE x int := x + 10; BEGIN RAISE NOTICE '% % % %', x, top.x, y, "inner".x; EXIT inner; RAISE 'no'; END inner;
  FOR i IN REVERSE 10..1 BY 4 LOOP x := x * i; END LOOP;
  RAISE NOTICE '% %', x, found;
  FOR i IN 1..0 LOOP END LOOP;
  RAISE NOTICE '%', found;
END top $$;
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
DELETE FROM t WHERE a > 3 RETURNING a;
DO $$ DECLARE a int := 1; b int := 2; c int := 3; d int := 4; e int := 5; n int; BEGIN
  FOR i IN 1..6 LOOP a := b + 1; b := c + 1; c := d + 1; d := e + 1; e := n; RAISE NOTICE '%', a; END LOOP;
END $$;
CREATE FUNCTION kind(x int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN
  CASE x WHEN 1, 2 THEN RETURN 'small'; WHEN (SELECT max(a) FROM t) THEN RETURN 'max'; WHEN 4 THEN NULL; END CASE;
END $$;
SELECT kind(2), kind(3);
SELECT kind(4);
SELECT kind(NULL);
DO $$ BEGIN
  IF NULL THEN RAISE 'no'; ELSIF 1 IN (2, 3) THEN RAISE 'no'; ELSEIF 'ab' LIKE 'a%' THEN RAISE NOTICE 'like'; END IF;
  CASE WHEN false THEN SELECT missing FROM nowhere; ELSE RAISE NOTICE 'else'; END CASE;
  IF 1 THEN RAISE NOTICE 'through text'; END IF;
  IF count(*) = 3 FROM t THEN RAISE NOTICE 'with FROM'; END IF;
  IF false THEN RAISE NOTICE '%', 1 / 0; END IF;
END $$;
DO $$ BEGIN FOR i IN 1..NULL LOOP END LOOP; END $$;
DO $$ BEGIN FOR i IN 1..3 BY 0 LOOP END LOOP; END $$;
DO $$ DECLARE x int; s int[]; r t; a int; b text; BEGIN
  FOREACH x IN ARRAY ARRAY[[1, 2], [3, NULL]] LOOP RAISE NOTICE '%', x; END LOOP;
  FOREACH s SLICE 1 IN ARRAY ARRAY[[1, 2], [3, 4]] LOOP RAISE NOTICE '%', s; END LOOP;
  FOREACH r IN ARRAY (SELECT array_agg(t ORDER BY t.a) FROM t) LOOP RAISE NOTICE '%', r.b; END LOOP;
  FOREACH a, b IN ARRAY ARRAY[(1, 'x')::t, NULL] LOOP RAISE NOTICE '% %', a, b; END LOOP;
  FOREACH x IN ARRAY '{}'::int[] LOOP END LOOP;
  RAISE NOTICE '%', found;
  FOREACH x SLICE 1 IN ARRAY ARRAY[1] LOOP END LOOP;
END $$;
DO $$ DECLARE r record; x int := 5; y text; BEGIN
  FOR r IN SELECT * FROM t ORDER BY a LOOP RAISE NOTICE '% %', r.a + 1, r; END LOOP;
  FOR x, y IN EXECUTE 'SELECT a, b FROM t WHERE a > $1 ORDER BY a' USING 1 LOOP RAISE NOTICE '% %', x, y; END LOOP;
  FOR x IN SELECT 1 WHERE false LOOP END LOOP;
  RAISE NOTICE '% %', x, found;
  FOR r IN UPDATE t SET b = b WHERE a = 1 RETURNING b LOOP RAISE NOTICE '%', r.b; END LOOP;
  FOR r IN UPDATE t SET b = b LOOP END LOOP;
END $$;
CREATE PROCEDURE add(INOUT total int, n int, OUT note text) LANGUAGE plpgsql AS $$ BEGIN
  total := total + n; note := 'added'; INSERT INTO t VALUES (total);
  IF n = 1 THEN COMMIT; ELSE ROLLBACK; END IF;
END $$;
CREATE PROCEDURE twice(INOUT x int) LANGUAGE plpgsql AS $$ BEGIN x := x * 2; END $$;
CALL twice(4);
DO $$ DECLARE x bigint := 0; y int := 10; s text; c CURSOR FOR SELECT a FROM t WHERE a < 3 ORDER BY a; BEGIN
  FOR r IN c LOOP CALL add(y, r.a, note => s); RAISE NOTICE '% %', y, s; END LOOP;
  CALL twice(y); RAISE NOTICE '%', y;
  CALL twice(3);
END $$;
SELECT a FROM t WHERE a > 3;
