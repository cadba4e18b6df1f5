CREATE SCHEMA app;
CREATE TYPE mood AS ENUM ('sad', 'happy');
CREATE TYPE pair AS (n integer, label text);
CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
CREATE FUNCTION app.twice(n bigint) RETURNS bigint LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE RETURN n * 2;
CREATE FUNCTION app.twice(text) RETURNS text LANGUAGE sql IMMUTABLE RETURN $1 || $1;
CREATE FUNCTION slug(title text, glue text DEFAULT '-') RETURNS text LANGUAGE sql IMMUTABLE COST 5
    AS $$ SELECT replace(lower(title), ' ', glue) $$;
CREATE TABLE item (
    id integer PRIMARY KEY,
    title varchar(80) DEFAULT app.twice('a'::text) CHECK (slug(title) <> ''),
    doubled bigint GENERATED ALWAYS AS (app.twice(id)) STORED,
    detail pair,
    edits integer DEFAULT 0
);
CREATE INDEX item_slug ON item (slug(title, glue => '_'));
CREATE INDEX item_twice ON item (app.twice(id)) WHERE app.twice(edits) > 2;
CREATE TABLE app.log (item integer REFERENCES item ON DELETE CASCADE DEFERRABLE, note text);
CREATE VIEW titles AS SELECT item.id, app.twice(item.doubled) AS fourfold FROM item;
CREATE FUNCTION "Odd (Name)"(
    "select" mood, INOUT b positive DEFAULT 1, c date DEFAULT NULL, OUT "Out" pair[], VARIADIC rest numeric[] DEFAULT '{}'
) LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = app, "$user", pg_temp SET TimeZone = 'UTC' AS $body$
BEGIN
    RAISE NOTICE '$function$; :name ? %', $1; -- \q
END $body$;
CREATE FUNCTION items(low integer DEFAULT -1) RETURNS SETOF item LANGUAGE sql STABLE ROWS 10
    AS 'SELECT * FROM public.item WHERE id > low';
CREATE FUNCTION counts(item) RETURNS TABLE (id integer, "N" bigint) LANGUAGE sql AS 'SELECT $1.id, 1::bigint';
CREATE FUNCTION first_of(anyarray) RETURNS anyelement LANGUAGE sql AS 'SELECT $1[1]';
CREATE FUNCTION either(a anyelement, b anyelement DEFAULT NULL) RETURNS anyelement LANGUAGE sql AS 'SELECT coalesce(a, b)';
CREATE PROCEDURE note(id integer, INOUT done boolean DEFAULT false) LANGUAGE plpgsql AS $$
BEGIN INSERT INTO app.log VALUES (id, 'called'); done := true; END $$;
CREATE FUNCTION app.glue(text, text) RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT $1 || $2 $$;
CREATE AGGREGATE glued(text) (SFUNC = app.glue, STYPE = text, INITCOND = '', FINALFUNC = app.twice);
CREATE AGGREGATE app.gathered(anycompatible) (SFUNC = array_append, STYPE = anycompatiblearray, INITCOND = '{}');
CREATE FUNCTION count_edit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN NEW.edits := NEW.edits + 1; RETURN NEW; END $$;
CREATE FUNCTION app.audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO app.log VALUES (NULL, TG_NAME); RETURN NULL; END $$;
CREATE TRIGGER counted BEFORE UPDATE OF title, detail OR INSERT ON item FOR EACH ROW
    WHEN (NEW.title <> 'x' AND app.twice(NEW.id) > 0) EXECUTE FUNCTION count_edit();
CREATE TRIGGER changed AFTER UPDATE ON item FOR EACH ROW WHEN (OLD.* IS DISTINCT FROM NEW.*)
    EXECUTE PROCEDURE app.audit('it''s', 2);
CREATE TRIGGER "In bulk" AFTER UPDATE ON item REFERENCING NEW TABLE AS fresh OLD TABLE AS stale
    EXECUTE FUNCTION app.audit();
CREATE TRIGGER emptied AFTER TRUNCATE OR DELETE ON item EXECUTE FUNCTION app.audit();
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON item INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION app.audit();
CREATE TRIGGER instead INSTEAD OF INSERT OR DELETE ON titles FOR EACH ROW EXECUTE FUNCTION app.audit();
CREATE TRIGGER same BEFORE UPDATE ON app.log FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
ALTER TABLE item DISABLE TRIGGER changed, ENABLE REPLICA TRIGGER emptied, ENABLE ALWAYS TRIGGER "In bulk";
COMMENT ON FUNCTION app.twice(text) IS 'repeats';
COMMENT ON PROCEDURE note IS 'logs';
COMMENT ON AGGREGATE glued(text) IS 'joins';
COMMENT ON TRIGGER counted ON item IS 'counts';
CREATE ROLE caller;
REVOKE EXECUTE ON FUNCTION slug FROM PUBLIC;
GRANT EXECUTE ON FUNCTION slug, items TO caller WITH GRANT OPTION;
ALTER FUNCTION first_of OWNER TO caller;
ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT EXECUTE ON FUNCTIONS TO caller;
ALTER DEFAULT PRIVILEGES FOR ROLE caller REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
INSERT INTO item (id, title, detail) VALUES (1, 'One Two', (1, 'a "b"')), (2, 'x', NULL);
CALL note(1);
