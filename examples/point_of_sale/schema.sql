-- A chain of shops. Run this on the hub that `exdbsql init --sites … --schedules schedules.toml` wrote.

-- A site gets a REPLICATED table only with the grant below.
CREATE TABLE product (sku text PRIMARY KEY, cents integer NOT NULL);

-- All shops sell from one warehouse. Their concurrent changes of a counter add up.
CREATE DISTRIBUTED TABLE stock (sku text PRIMARY KEY, on_hand integer NOT NULL)
    WITH (counters = 'on_hand', on_error = 'quarantine', on_conflict = 'newest_column');

-- Two shops can register the same address. The hub then sets the second customer aside, with that customer's sales.
CREATE DISTRIBUTED TABLE customer (
    id    uuid PRIMARY KEY DEFAULT uuidv7(),
    shop  text NOT NULL DEFAULT current_user,
    email text NOT NULL UNIQUE
) WITH (on_error = 'quarantine', on_conflict = 'newest_column');

CREATE DISTRIBUTED TABLE sale (
    receipt  text PRIMARY KEY,
    customer uuid NOT NULL REFERENCES customer,
    sku      text NOT NULL,
    cents    integer NOT NULL
) WITH (on_error = 'quarantine', on_conflict = 'newest_column');
CREATE INDEX ON sale (customer);

-- A shop exchanges only its own customers, and the sales of the customers that it can see.
ALTER TABLE customer ENABLE ROW LEVEL SECURITY;
ALTER TABLE sale ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON customer USING (shop = current_user);
CREATE POLICY own ON sale USING (customer IN (SELECT id FROM customer));

GRANT SELECT ON product TO sites;
GRANT SELECT, UPDATE ON stock TO sites;
GRANT SELECT, INSERT, UPDATE ON customer TO sites;
GRANT SELECT, INSERT ON sale TO sites;

INSERT INTO product VALUES ('tea', 250);
INSERT INTO stock VALUES ('tea', 10000);
