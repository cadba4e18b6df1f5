CREATE ROLE catalog_owner; CREATE ROLE catalog_team; CREATE ROLE catalog_writer; CREATE ROLE catalog_stranger;
CREATE ROLE catalog_reader; GRANT catalog_team TO catalog_reader WITH ADMIN OPTION;
CREATE SCHEMA shop AUTHORIZATION catalog_owner;
SET ROLE catalog_owner; SET search_path = shop;
CREATE TYPE mood AS ENUM ('ok');
CREATE TYPE pair AS (a numeric(5, 2), b text[] , m mood);
CREATE DOMAIN positive AS int DEFAULT 1 CHECK (VALUE > 0);
CREATE DOMAIN words AS varchar(9)[];
CREATE SEQUENCE counter;
CREATE FUNCTION twice(n int DEFAULT 1) RETURNS int IMMUTABLE RETURN 2 * n;
CREATE FUNCTION secret(a int[]) RETURNS int[] LANGUAGE sql AS 'SELECT a';
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TABLE shelf (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, code char(3) COLLATE "C" UNIQUE, bits bit(4));
CREATE TABLE item (
    id serial PRIMARY KEY, shelf int REFERENCES shelf ON DELETE CASCADE, n positive, moods mood[], p pair, w words,
    kg int NOT NULL CHECK (twice(kg) < 99), g int GENERATED ALWAYS AS (kg * 1000) STORED, at timestamptz(3),
    span interval day to hour, ratio real
);
CREATE VIEW heavy AS SELECT DISTINCT id, twice(kg) FROM item;
CREATE MATERIALIZED VIEW kept AS SELECT id FROM heavy;
CREATE FUNCTION total() RETURNS bigint RETURN (SELECT sum(twice(kg)) + nextval('counter') FROM item);
CREATE TRIGGER checked BEFORE INSERT OR UPDATE OF kg ON item FOR EACH ROW WHEN (NEW.kg > 0) EXECUTE FUNCTION pass();
REVOKE ALL ON FUNCTION secret FROM PUBLIC;
GRANT USAGE ON SCHEMA shop TO catalog_team, catalog_writer;
GRANT SELECT ON item, heavy TO catalog_team; GRANT UPDATE ON item TO catalog_writer WITH GRANT OPTION;
GRANT DELETE ON shelf TO PUBLIC; GRANT USAGE ON SEQUENCE counter TO catalog_writer;
ALTER DEFAULT PRIVILEGES IN SCHEMA shop GRANT SELECT ON TABLES TO catalog_team;
INSERT INTO item (kg, ratio) VALUES (1, NULL), (1, NULL), (1, 2), (4, 3);
ANALYZE item
