CREATE SCHEMA app;
CREATE TYPE app.mood AS ENUM ('ok', 'it''s');
CREATE TYPE app.place AS (field text, altitude int);
CREATE DOMAIN share AS numeric(5, 2) DEFAULT 0 CHECK (VALUE BETWEEN 0 AND 100);
CREATE FUNCTION app.twice(n int) RETURNS int IMMUTABLE RETURN 2 * n;
CREATE TABLE app.keeper (
    id serial PRIMARY KEY, name varchar(20) NOT NULL UNIQUE, mood app.mood DEFAULT 'ok', share share,
    tags text[] DEFAULT '{}', info jsonb, photo bytea, seen timestamptz(3) DEFAULT now(), home app.place
);
CREATE TABLE hive (
    id bigint GENERATED ALWAYS AS IDENTITY (START 5) PRIMARY KEY,
    keeper int REFERENCES app.keeper ON DELETE CASCADE DEFERRABLE,
    kg float8 CHECK (kg > 0),
    frames int GENERATED ALWAYS AS (app.twice(keeper)) STORED
);
CREATE INDEX ON hive (keeper DESC, (kg + 1)) WHERE kg > 1;
COMMENT ON COLUMN hive.kg IS 'mass';
CREATE VIEW hives AS SELECT name, count(*) FROM app.keeper JOIN hive ON hive.keeper = keeper.id GROUP BY 1;

CREATE TABLE audit (operation text, hive bigint);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO public.audit VALUES (TG_OP, NEW.id);
    RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER INSERT OR UPDATE OF kg ON hive FOR EACH ROW WHEN (NEW.kg > 1) EXECUTE FUNCTION audit();

INSERT INTO app.keeper (name, tags, info, photo, home)
SELECT E'n\t' || n, ARRAY['a"b', NULL], '{"a": 1.10}', '\x00ff', ROW('by the "oak"', n)::app.place
FROM generate_series(1, 200) n;
INSERT INTO hive (keeper, kg) SELECT n, n / 3.0 FROM generate_series(1, 200) n;
