CREATE TYPE state AS ENUM ('open', 'closed');
CREATE TYPE extent AS (width int, height int);
CREATE DOMAIN rating AS int CHECK (VALUE BETWEEN 1 AND 5);
CREATE TABLE shop (
    id serial PRIMARY KEY, name varchar(20) NOT NULL UNIQUE, state state DEFAULT 'open', stars rating, tags text[],
    details jsonb, changed timestamptz DEFAULT now()
);
CREATE TABLE article (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, shop_id int REFERENCES shop ON DELETE CASCADE,
    price numeric(6, 2) CHECK (price > 0), cents numeric GENERATED ALWAYS AS (price * 100) STORED
);
CREATE INDEX by_price ON article (price DESC) WHERE price > 1;
COMMENT ON TABLE shop IS 'the branches';
CREATE VIEW expensive AS SELECT id, price FROM article WHERE price > 5;
CREATE MATERIALIZED VIEW stock AS SELECT sum(price) FROM article;
CREATE TABLE sale (day date, note text) PARTITION BY RANGE (day);
CREATE TABLE early_sale PARTITION OF sale FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE FUNCTION tripled(n int DEFAULT 1) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT n * 3';
CREATE PROCEDURE clear_sales() LANGUAGE plpgsql AS 'BEGIN DELETE FROM sale; END';
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.changed = now(); RETURN NEW; END';
CREATE TRIGGER stamp BEFORE UPDATE ON shop FOR EACH ROW EXECUTE FUNCTION stamp();
CREATE POLICY own ON shop USING (name = current_user);
GRANT SELECT ON article TO PUBLIC;
INSERT INTO shop (name) VALUES ('north'), ('south');
INSERT INTO article (shop_id, price) VALUES (1, 3), (1, 7);
ANALYZE;
