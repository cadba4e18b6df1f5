CREATE PROCEDURE renew() LANGUAGE plpgsql SET client_min_messages = warning AS $$ BEGIN
  DROP TABLE IF EXISTS t, u CASCADE; DROP TYPE IF EXISTS pair CASCADE;
  CREATE TABLE t (id int, old int, price int); INSERT INTO t VALUES (1, 0, 50), (2, 9, 60);
  CREATE TYPE pair AS (a int, b int, c int);
END $$;
CREATE FUNCTION migrate() RETURNS int LANGUAGE plpgsql AS $$ BEGIN ALTER TABLE t DROP old, ADD stock int DEFAULT 7; RETURN 1; END $$;
CALL renew();
DO $$ DECLARE r t%ROWTYPE; s t; n int; c CURSOR FOR SELECT * FROM t ORDER BY id; BEGIN
  PERFORM migrate();
  RAISE NOTICE '% %', r, r IS NULL;
  s.stock := 3; s.price := '4'; RAISE NOTICE '%', s;
  SELECT * INTO r FROM t WHERE id = 1; RAISE NOTICE '% % % %', r, r.price, r.stock, to_jsonb(r);
  EXECUTE 'SELECT * FROM t WHERE id = 2' INTO STRICT s; RAISE NOTICE '%', s.price;
  FOR r IN SELECT * FROM t ORDER BY id LOOP UPDATE t SET price = r.price + r.stock WHERE id = r.id; END LOOP;
  OPEN c; FETCH c INTO r; CLOSE c; RAISE NOTICE '%', r.price;
  UPDATE t SET stock = 8 WHERE id = 2 RETURNING * INTO r; s := r; RAISE NOTICE '%', s.stock;
  s := ROW(3, 4, 5); RAISE NOTICE '%', s.price;
  s := '(6,7,8)'; s.price := s.price + 1; INSERT INTO t SELECT s.*;
  s := (SELECT t FROM t WHERE id = 1); SELECT 11, 12 INTO s.price, s.stock; INSERT INTO t VALUES (s.*);
  EXECUTE 'SELECT ($1).price' INTO n USING s; RAISE NOTICE '%', n;
  CASE s.price WHEN 11 THEN RAISE NOTICE 'price'; ELSE RAISE NOTICE 'other'; END CASE;
  GET DIAGNOSTICS s.price = ROW_COUNT; RAISE NOTICE '%', s;
  DECLARE inner_row t := s; BEGIN RAISE NOTICE '%', inner_row.stock; END;
  FOR r IN SELECT * FROM t WHERE false LOOP END LOOP; RAISE NOTICE '%', to_json(r);
  s := NULL; RAISE NOTICE '%', s.stock;
END $$;
--> NOTICE: <NULL> t
--> NOTICE: (,4,3)
--> NOTICE: (1,50,7) 50 7 {"id": 1, "price": 50, "stock": 7}
--> NOTICE: 60
--> NOTICE: 57
--> NOTICE: 8
--> NOTICE: 4
--> NOTICE: 11
--> NOTICE: price
--> NOTICE: (1,1,12)
--> NOTICE: 12
--> NOTICE: {"id":null,"price":null,"stock":null}
--> NOTICE: <NULL>
TABLE t ORDER BY 1, 2;
--> 1|11|12
--> 1|57|7
--> 2|67|8
--> 6|8|8
CALL renew();
DO $$ DECLARE r t; s t; whole record; BEGIN
  SELECT * INTO r FROM t WHERE id = 2; whole := r;
  PERFORM migrate();
  RAISE NOTICE '% % %', r.old, r.price, r;
  INSERT INTO t SELECT r.*;
  r.price := 61; RAISE NOTICE '%', r.price;
  RAISE NOTICE '%', to_json(whole);
  BEGIN RAISE NOTICE '%', r.stock; EXCEPTION WHEN undefined_column THEN RAISE NOTICE 'no field'; END;
END $$;
--> NOTICE: 9 60 (2,60,7)
--> NOTICE: 61
--> NOTICE: {"id":2,"price":60,"stock":7}
--> NOTICE: no field
TABLE t ORDER BY 1, 2;
--> 1|50|7
--> 2|60|7
--> 2|60|7
CALL renew();
DO $$ DECLARE r t; BEGIN
  SELECT * INTO r FROM t WHERE id = 2;
  ALTER TABLE t RENAME price TO cost; RAISE NOTICE '%', to_json(r);
  ALTER TABLE t RENAME old TO price; ALTER TABLE t RENAME cost TO old; RAISE NOTICE '%', to_json(r);
  ALTER TABLE t DROP old; ALTER TABLE t ADD extra int; RAISE NOTICE '%', to_json(r);
  SELECT * INTO r FROM t WHERE id = 2; RAISE NOTICE '%', r.price;
END $$;
--> NOTICE: {"id":2,"old":9,"cost":60}
--> NOTICE: {"id":2,"price":9,"old":60}
--> NOTICE: {"id":2,"price":9,"extra":null}
--> NOTICE: 9
CALL renew();
CREATE FUNCTION retyped() RETURNS text LANGUAGE plpgsql AS $$ DECLARE r t; s t; p t.price%TYPE; BEGIN
  ALTER TABLE t ALTER price TYPE numeric(9, 2) USING price / 100.0;
  s.price := 1.255; SELECT * INTO r FROM t WHERE id = 1; p := r.price; RAISE NOTICE '% %', s, p;
  RETURN r.price * 3;
END $$;
SELECT retyped();
--> NOTICE: (,,1.26) 1
--> 1.50
CALL renew();
DO $$ DECLARE rows t[]; later t[]; prices int[]; r t; BEGIN
  SELECT array_agg(t ORDER BY id) INTO rows FROM t;
  PERFORM migrate();
  SELECT array_agg(t ORDER BY id) INTO later FROM t;
  RAISE NOTICE '% % % %', rows, later, rows[1].price, later[2].stock;
  FOREACH r IN ARRAY later LOOP rows := rows || r; prices := prices || r.price; END LOOP;
  rows[1] := r; rows[2].stock := 1; rows[3] := (SELECT t FROM t WHERE id = 2);
  RAISE NOTICE '% % %', rows, prices, (SELECT sum(price) FROM unnest(rows));
END $$;
--> NOTICE: {"(1,50,7)","(2,60,7)"} {"(1,50,7)","(2,60,7)"} 50 7
--> NOTICE: {"(2,60,7)","(2,60,1)","(2,60,7)","(2,60,7)"} {50,60} 240
CALL renew();
DO $$ DECLARE r t; BEGIN
  FOR i IN 1..3 LOOP
    SELECT * INTO r FROM t WHERE id = 1; RAISE NOTICE '% %', r, r.price;
    EXECUTE format('ALTER TABLE t ADD c%s int DEFAULT %1$s', i); COMMIT;
  END LOOP;
  BEGIN ALTER TABLE t DROP old; SELECT * INTO r FROM t WHERE id = 2; RAISE 'undo'; EXCEPTION WHEN raise_exception THEN END;
  RAISE NOTICE '%', r.price;
  SELECT * INTO r FROM t WHERE id = 2; RAISE NOTICE '%', r;
END $$;
--> NOTICE: (1,0,50) 50
--> NOTICE: (1,0,50,1) 50
--> NOTICE: (1,0,50,1,2) 50
--> NOTICE: 60
--> NOTICE: (2,9,60,1,2,3)
CALL renew();
DO $$ DECLARE r t; BEGIN
  DROP TABLE t; CREATE TABLE t (price text, id int); INSERT INTO t VALUES ('x', 3);
  SELECT * INTO r FROM t; RAISE NOTICE '% %', r.id, r.price;
END $$;
--> NOTICE: 3 x
CALL renew();
DO $$ DECLARE p pair := (1, 2, 3); q pair; BEGIN
  ALTER TYPE pair DROP ATTRIBUTE b, ADD ATTRIBUTE d text;
  q := (4, 5, 'x'); RAISE NOTICE '% % % %', p, p.c, q.c, q.d;
  ALTER TYPE pair RENAME ATTRIBUTE d TO e; RAISE NOTICE '%', to_json(q);
END $$;
--> NOTICE: (1,3,) 3 5 x
--> NOTICE: {"a":4,"c":5,"e":"x"}
CALL renew();
CREATE TABLE u (id int, p pair);
INSERT INTO u VALUES (1, (1, 2, 3));
DO $$ DECLARE r u; BEGIN
  SELECT * INTO r FROM u;
  ALTER TYPE pair DROP ATTRIBUTE b;
  RAISE NOTICE '% %', r, (r.p).c;
  r.p.c := 4; INSERT INTO u VALUES (2, r.p);
  r.p := (5, 6); INSERT INTO u SELECT r.*;
END $$;
--> NOTICE: (1,"(1,3)") 3
SELECT u::text FROM u ORDER BY 1;
--> (1,"(1,3)")
--> (1,"(5,6)")
--> (2,"(1,4)")
CALL renew();
CREATE FUNCTION price_of(r t) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN r.price; END $$;
CREATE FUNCTION first_row() RETURNS t LANGUAGE sql AS 'SELECT * FROM t WHERE id = 1';
CREATE PROCEDURE raise_price(INOUT r t) LANGUAGE plpgsql AS $$ BEGIN r.price := r.price + 1; END $$;
CREATE FUNCTION calls(r t) RETURNS text LANGUAGE plpgsql AS $$ BEGIN
  RAISE NOTICE '%', price_of(r);
  PERFORM migrate();
  RAISE NOTICE '%', price_of(r);
  r := first_row(); CALL raise_price(r);
  RETURN r;
END $$;
SELECT calls((1, 2, 3));
--> NOTICE: 3
--> NOTICE: 3
--> (1,51,7)
CALL renew();
CREATE FUNCTION in_sql(r t) RETURNS int LANGUAGE sql AS 'SELECT migrate(); SELECT r.price';
SELECT in_sql((1, 2, 3));
--> 3
CALL renew();
CREATE FUNCTION stored(r t) RETURNS text LANGUAGE plpgsql AS $$ DECLARE s t; BEGIN SELECT * INTO s FROM t WHERE id = 1; RETURN r.price || ' ' || s.price; END $$;
SELECT migrate(), stored('(1,2,3)');
--> 1|3 50
CALL renew();
CREATE TABLE u (price int);
CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE r t; BEGIN
  PERFORM migrate(); SELECT * INTO r FROM t WHERE id = 1; NEW.price := NEW.price + r.price; RETURN NEW;
END $$;
CREATE TRIGGER fill BEFORE INSERT ON u FOR EACH ROW EXECUTE FUNCTION fill();
INSERT INTO u VALUES (1) RETURNING price;
--> 51
CALL renew();
DO $$ DECLARE r t; BEGIN
  SELECT * INTO r FROM t WHERE id = 1;
  ALTER TABLE t ADD n int DEFAULT 5, ADD at date DEFAULT current_date, ADD note text; ALTER TABLE t ALTER n DROP DEFAULT;
  INSERT INTO t SELECT r.*;
END $$;
SELECT id, n, at = current_date, note FROM t ORDER BY 1;
--> 1|5|True|
--> 1|5|True|
--> 2|5|True|
CALL renew();
CREATE VIEW v AS SELECT id FROM t;
CREATE TEMP TABLE scratch AS TABLE t;
DO $$ DECLARE r v; s scratch; BEGIN
  CREATE OR REPLACE VIEW v AS SELECT id, price FROM t;
  SELECT * INTO r FROM v WHERE id = 1; RAISE NOTICE '%', r.price;
  SELECT * INTO s FROM scratch WHERE id = 1; ALTER TABLE scratch RENAME price TO cost; ALTER TABLE scratch DROP old;
  RAISE NOTICE '%', to_json(s);
  SELECT * INTO s FROM scratch WHERE id = 2; RAISE NOTICE '%', s.cost;
END $$;
--> NOTICE: 50
--> NOTICE: {"id":1,"cost":50}
--> NOTICE: 60
CALL renew();
CREATE DOMAIN positive_pair AS pair CHECK ((VALUE).c > 0);
DO $$ DECLARE p positive_pair; BEGIN
  ALTER TYPE pair ADD ATTRIBUTE d int;
  SELECT 1, 2, 3, 4 INTO p; p.d := p.d + 1; RAISE NOTICE '%', p;
  BEGIN p.c := 0; EXCEPTION WHEN check_violation THEN RAISE NOTICE 'checked'; END;
END $$;
--> NOTICE: (1,2,3,5)
--> NOTICE: checked
CALL renew();
DO $$ DECLARE r t; q t; all_rows t[] := ARRAY(SELECT t FROM t ORDER BY id); BEGIN
  FOREACH r IN ARRAY all_rows LOOP
    RAISE NOTICE '%', r.price; q := r; RAISE NOTICE '%', q;
    IF r.id = 1 THEN ALTER TABLE t DROP old; END IF;
  END LOOP;
END $$;
--> NOTICE: 50
--> NOTICE: (1,0,50)
--> NOTICE: 60
--> NOTICE: (2,60)
CALL renew();
DO $$ DECLARE r t; BEGIN
  FOREACH r IN ARRAY ARRAY(SELECT t FROM t ORDER BY id) LOOP
    IF r.id = 1 THEN ALTER TABLE t ADD extra int; END IF;
    UPDATE t SET price = r.price + 1 WHERE id = r.id;
  END LOOP;
  RAISE NOTICE '%', ARRAY(SELECT t FROM t ORDER BY id);
END $$;
--> NOTICE: {"(1,0,51,)","(2,9,61,)"}
