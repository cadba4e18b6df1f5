-- A marketplace. Seller 1 has half of all purchases. Other sellers and all buyers have as many rows at any size.
CREATE TABLE seller (id integer PRIMARY KEY, name varchar(30) NOT NULL UNIQUE);
CREATE TABLE buyer (id integer PRIMARY KEY, email varchar(60) NOT NULL, phone text UNIQUE, invited_by integer,
    is_staff boolean NOT NULL, favorites integer[] NOT NULL);
CREATE TABLE product (id integer PRIMARY KEY, sku varchar(20) NOT NULL UNIQUE, price numeric(8, 2) NOT NULL);
CREATE TABLE purchase (id bigint PRIMARY KEY, seller_id integer NOT NULL REFERENCES seller,
    buyer_id integer NOT NULL REFERENCES buyer, state varchar(10) NOT NULL, total numeric(10, 2) NOT NULL,
    placed_at timestamptz NOT NULL, shipped_on date, coupon text, is_hidden boolean NOT NULL);
CREATE TABLE line (purchase_id bigint REFERENCES purchase ON DELETE CASCADE, place smallint,
    product_id integer NOT NULL REFERENCES product, quantity integer NOT NULL, PRIMARY KEY (purchase_id, place));
CREATE TABLE review (id bigint PRIMARY KEY, buyer_id integer NOT NULL, product_id integer NOT NULL,
    stars smallint NOT NULL, written_at timestamp NOT NULL);
CREATE TABLE outbox (number bigint NOT NULL, topic text NOT NULL, taken_by integer, due_at timestamptz NOT NULL);
INSERT INTO seller SELECT n, 'seller' || n FROM generate_series(1, {ROWS} / 100 + 1) n;
INSERT INTO buyer SELECT n, 'Buyer' || n || '@example.test', CASE WHEN n % 2 = 0 THEN '555' || n END,
    CASE WHEN n % 10 > 0 THEN n - 1 END, n < 4, ARRAY[n, n + 1] FROM generate_series(1, {ROWS} / 5) n;
INSERT INTO product SELECT n, 'P' || lpad(n::text, 7, '0'), n * 0.25 FROM generate_series(1, {ROWS} / 10) n;
INSERT INTO purchase SELECT n, CASE WHEN n % 2 = 0 THEN 1 ELSE 2 + n / 2 % ({ROWS} / 100) END, 1 + n * 37 % ({ROWS} / 5),
    CASE WHEN n % ({ROWS} / 10) = 8 THEN 'disputed' WHEN n % 7 = 0 THEN 'paid' ELSE 'shipped' END, n % 997 * 0.5,
    timestamptz '2022-01-01 00:00+00' + n * interval '3 minutes',
    CASE WHEN n < {ROWS} - 40 THEN date '2022-01-02' + n / 50 END, CASE WHEN n % 9 = 0 THEN 'C' || n / 30 END, n % 41 = 0
    FROM generate_series(1, {ROWS}) n;
INSERT INTO line SELECT 1 + n / 3 * 2, n % 3, 1 + n * 53 % ({ROWS} / 10), 1 + n % 4 FROM generate_series(1, {ROWS}) n;
INSERT INTO review SELECT n, 1 + n * 11 % ({ROWS} / 5), 1 + n * 17 % ({ROWS} / 10), 1 + n % 7 % 5,
    timestamp '2022-01-01' + n * interval '7 minutes' FROM generate_series(1, {ROWS} / 2) n;
INSERT INTO outbox SELECT n, 'topic' || n % 3, CASE WHEN n < {ROWS} / 4 THEN n % 5 END,
    timestamptz '2022-01-01 00:00+00' + n * interval '1 minute' FROM generate_series(1, {ROWS} / 2) n;
CREATE UNIQUE INDEX ON buyer (upper(email::text));
CREATE INDEX ON buyer (invited_by);
CREATE INDEX ON buyer (is_staff);
CREATE INDEX ON product (price);
CREATE INDEX ON purchase (seller_id, placed_at, id);
CREATE INDEX ON purchase (buyer_id, placed_at DESC);
CREATE INDEX ON purchase (state);
CREATE INDEX ON purchase (shipped_on, id);
CREATE INDEX ON purchase (coupon) WHERE coupon IS NOT NULL;
CREATE INDEX ON purchase (placed_at) WHERE state <> 'shipped' AND NOT is_hidden;
CREATE INDEX ON line (product_id);
CREATE INDEX ON review (buyer_id);
CREATE INDEX ON review (product_id, written_at DESC);
CREATE INDEX ON review (written_at);
CREATE UNIQUE INDEX ON outbox (number);
CREATE INDEX ON outbox (topic, due_at) WHERE taken_by IS NULL;
CREATE VIEW visible AS SELECT * FROM purchase WHERE NOT is_hidden;
CREATE VIEW receipt AS SELECT p.*, s.name, b.email, coalesce(f.email, 'nobody') AS inviter FROM visible p
    JOIN seller s ON s.id = p.seller_id JOIN buyer b ON b.id = p.buyer_id LEFT JOIN buyer f ON f.id = b.invited_by;
CREATE VIEW guarded WITH (security_barrier) AS SELECT id, total FROM purchase WHERE seller_id = 1;
CREATE VIEW newest_first AS SELECT id, buyer_id FROM purchase ORDER BY id DESC;
CREATE VIEW rating AS SELECT product_id, count(*) AS reviews, sum(stars) AS stars FROM review GROUP BY product_id;
CREATE VIEW last_purchase AS SELECT DISTINCT ON (buyer_id) buyer_id, id FROM purchase ORDER BY buyer_id, placed_at DESC;
CREATE VIEW ranked AS SELECT id, product_id, rank() OVER (PARTITION BY product_id ORDER BY written_at DESC) FROM review;
CREATE VIEW history AS SELECT 'purchase' AS kind, id, buyer_id FROM purchase UNION ALL SELECT 'review', id, buyer_id FROM review;
CREATE FUNCTION sold_by(integer) RETURNS SETOF purchase LANGUAGE sql STABLE AS 'SELECT * FROM purchase WHERE seller_id = $1';
CREATE FUNCTION count_reviews(who integer, what integer) RETURNS bigint LANGUAGE plpgsql STABLE AS $$ BEGIN
    RETURN (SELECT count(*) FROM review WHERE (who IS NULL OR buyer_id = who) AND product_id = coalesce(what, product_id)); END $$;
