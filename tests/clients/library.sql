CREATE TYPE mood AS ENUM ('sad', 'it''s ok', 'happy');
CREATE SEQUENCE ticket AS integer START 100 INCREMENT 5 MAXVALUE 9000 CYCLE;
CREATE SEQUENCE unused;
CREATE TABLE author (
    id serial PRIMARY KEY,
    name varchar(80) NOT NULL DEFAULT 'anonymous',
    email text UNIQUE,
    mood mood DEFAULT 'happy',
    tags text[] DEFAULT '{}',
    born date CHECK (born > '1800-01-01'),
    active boolean DEFAULT true,
    joined timestamptz(3) DEFAULT now()
);
CREATE TABLE book (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    author_id integer NOT NULL REFERENCES author ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
    title varchar(200) NOT NULL CHECK (title <> ''),
    price numeric(8, 2) DEFAULT 0 CHECK (price >= 0 AND price < 1000.5),
    pages integer DEFAULT -1,
    sheets integer GENERATED ALWAYS AS ((pages + 1) / 2) STORED,
    state text CHECK (state IN ('draft', 'sold')),
    ticket integer DEFAULT nextval('ticket'),
    details jsonb,
    cover bytea,
    CONSTRAINT one_title UNIQUE (author_id, title),
    CONSTRAINT sane CHECK (pages BETWEEN 1 AND 5000 OR state IS NULL)
);
CREATE TABLE "Odd (Name)" ("select" char(3), "a.b" uuid, span interval, ratio double precision, moods mood[]);
CREATE INDEX book_title ON book (lower(title)) WHERE pages > 10;
CREATE UNIQUE INDEX book_price ON book (price DESC NULLS LAST, (pages + 1)) INCLUDE (state);
CREATE VIEW long_books AS SELECT b.id, b.title, a.name FROM book b JOIN author a ON a.id = b.author_id WHERE pages > 100 AND a.mood <> 'sad'::mood;
CREATE VIEW counts (who, books) AS SELECT name, count(*) FROM long_books GROUP BY name;
CREATE VIEW by_key AS WITH book AS (SELECT * FROM book) SELECT a.id, a.name, count(*) FROM author a, book GROUP BY a.id;
COMMENT ON TABLE book IS 'What is for sale';
COMMENT ON COLUMN book.price IS 'In euros';
COMMENT ON INDEX book_title IS 'For searches';
COMMENT ON TYPE mood IS 'A feeling';
COMMENT ON CONSTRAINT sane ON book IS 'No empty books';
GRANT SELECT ON book TO PUBLIC;
INSERT INTO author (name, tags, born, joined) VALUES ('Ann', '{a,"b c"}', '1970-02-03', '2020-01-01 10:00+00'), (E'B\tob\\', NULL, NULL, NULL);
INSERT INTO book (author_id, title, price, pages, details, cover) VALUES (1, 'One', 9.5, 120, '{"a": [1]}', '\x00ff'), (2, E'Two\nlines', 1, 3, NULL, NULL);
INSERT INTO "Odd (Name)" VALUES ('a', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '1 mon 2 hours', 0.1, '{sad}');
CREATE SCHEMA shop;
COMMENT ON SCHEMA shop IS 'Sales';
CREATE DOMAIN shop.code AS varchar(6) DEFAULT 'none' NOT NULL CHECK (length(VALUE) > 2);
CREATE TYPE shop."Size" AS ENUM ('S', 'L');
CREATE TABLE shop.sale (
    id serial,
    book bigint REFERENCES book ON DELETE SET NULL ON UPDATE CASCADE,
    code shop.code,
    size shop."Size" DEFAULT 'S',
    channel varchar(9) CHECK (channel NOT IN ('fax', 'telex') AND channel LIKE '_%'),
    buyer inet,
    at timestamp DEFAULT CURRENT_TIMESTAMP,
    PRIMARY KEY (code, id),
    UNIQUE NULLS NOT DISTINCT (buyer)
);
INSERT INTO shop.sale (book, buyer, at) VALUES (1, '10.0.0.1', 'infinity');
ALTER TABLE shop.sale ADD CONSTRAINT later CHECK (NOT id - (book - 1) * 2 < 5) NOT VALID;
CREATE INDEX by_name ON author ((name || email), born DESC);
CREATE MATERIALIZED VIEW shop.totals (book, sold) AS SELECT book, count(*) FROM shop.sale GROUP BY 1;
CREATE UNIQUE INDEX ON shop.totals (book);
CREATE MATERIALIZED VIEW shop.best AS SELECT max(sold) FROM shop.totals;
CREATE MATERIALIZED VIEW shop.pending AS SELECT id FROM book WITH NO DATA;
COMMENT ON MATERIALIZED VIEW shop.best IS 'One row';
GRANT USAGE ON SCHEMA shop TO PUBLIC;
