CREATE TABLE t (a int PRIMARY KEY, b text);
CREATE TABLE u (a int PRIMARY KEY, c int);
CREATE FUNCTION shared() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE r record; s text; BEGIN
  RAISE NOTICE '% % % % %.% % % % % %', TG_NAME, TG_WHEN, TG_LEVEL, TG_OP, TG_TABLE_SCHEMA, TG_TABLE_NAME, TG_RELID::regclass,
    TG_NARGS, TG_ARGV[0], OLD, NEW;
  IF TG_LEVEL = 'STATEMENT' THEN RAISE NOTICE '% %', OLD IS DISTINCT FROM NEW, NEW.a; RETURN NEW; END IF;
  FOREACH s IN ARRAY coalesce(TG_ARGV, '{}') LOOP RAISE NOTICE '%', s; END LOOP;
  IF TG_NARGS > 1 THEN
    RAISE NOTICE '% % % %', array_lower(TG_ARGV, 1), array_upper(TG_ARGV, 1), (SELECT TG_ARGV[1] FROM u LIMIT 1), TG_ARGV[1:1];
  END IF;
  IF TG_OP = 'DELETE' THEN RETURN OLD; END IF;
  IF TG_TABLE_NAME = 't' THEN NEW.b := upper(NEW.b); ELSE SELECT NEW.a * 1.5 INTO NEW.c; END IF;
  EXECUTE 'SELECT ($1).a' INTO s USING NEW;
  r := NEW; r.a := s::int + 10;
  RETURN CASE WHEN NEW.a = 9 THEN NULL WHEN NEW.a = 2 THEN r ELSE NEW END;
END $$;
CREATE TRIGGER rows BEFORE INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION shared('x', 'y');
CREATE TRIGGER rows BEFORE INSERT ON u FOR EACH ROW EXECUTE FUNCTION shared();
CREATE TRIGGER once AFTER INSERT ON u EXECUTE FUNCTION shared();
INSERT INTO u VALUES (1), (2), (9) RETURNING *;
--> NOTICE: rows BEFORE ROW INSERT public.u u 0 <NULL> <NULL> (1,)
--> NOTICE: rows BEFORE ROW INSERT public.u u 0 <NULL> <NULL> (2,)
--> NOTICE: rows BEFORE ROW INSERT public.u u 0 <NULL> <NULL> (9,)
--> NOTICE: once AFTER STATEMENT INSERT public.u u 0 <NULL> <NULL> <NULL>
--> NOTICE: f <NULL>
--> 1|2
--> 12|3
INSERT INTO t VALUES (1, 'a') RETURNING *;
--> NOTICE: rows BEFORE ROW INSERT public.t t 2 x <NULL> (1,a)
--> NOTICE: x
--> NOTICE: y
--> NOTICE: 0 1 y {y}
--> 1|A
UPDATE t SET b = 'b' RETURNING *;
--> NOTICE: rows BEFORE ROW UPDATE public.t t 2 x (1,A) (1,b)
--> NOTICE: x
--> NOTICE: y
--> NOTICE: 0 1 y {y}
--> 1|B
DELETE FROM t RETURNING *;
--> NOTICE: rows BEFORE ROW DELETE public.t t 2 x (1,B) <NULL>
--> NOTICE: x
--> NOTICE: y
--> NOTICE: 0 1 y {y}
--> 1|B
CREATE OR REPLACE FUNCTION shared() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  CASE NEW.a WHEN 1 THEN RETURN ROW(1, 2); WHEN 2 THEN RETURN 1; WHEN 3 THEN RAISE NOTICE '%', NEW.c; ELSE NULL; END CASE;
END $$;
INSERT INTO t VALUES (1);
--> ERROR 42804: returned row structure does not match the structure of the triggering table
--> Returned type integer does not match expected type text in column 2.
--> PL/pgSQL function shared() during function exit
INSERT INTO t VALUES (2);
--> ERROR 42804: cannot return non-composite value from function returning composite type
--> PL/pgSQL function shared() line 2 at RETURN
INSERT INTO t VALUES (3);
--> ERROR 42703: record "new" has no field "c"
--> SQL expression "NEW.c"
--> PL/pgSQL function shared() line 2 at RAISE
INSERT INTO t VALUES (4);
--> ERROR 2F005: control reached end of trigger procedure without RETURN
--> PL/pgSQL function shared()
