-- Index conditions
SELECT * FROM purchase WHERE id = 501;
SELECT id FROM buyer WHERE upper(email::text) = upper('buyer9@example.test') OR phone = '55512';
SELECT id FROM purchase WHERE (buyer_id = 9 OR coupon = 'C4') AND NOT is_hidden;
SELECT id FROM purchase WHERE shipped_on IS NULL OR shipped_on < '2022-01-03';
SELECT * FROM line WHERE (purchase_id, place) IN ((5, 0), (7, 2), (9, 1));
SELECT * FROM line WHERE purchase_id = 5 AND place = 0 OR purchase_id = 7 AND place = 2;
SELECT id FROM buyer WHERE is_staff;
SELECT id FROM buyer WHERE is_staff IS TRUE ORDER BY id LIMIT 10;
SELECT id FROM product WHERE sku::text LIKE 'P000012%';
SELECT id FROM product WHERE starts_with(sku, 'P000012');
SELECT id FROM product WHERE sku SIMILAR TO 'P000012[0-4]';
SELECT id FROM product WHERE sku::text IN ('P0000012', 'P0000013');
SELECT id FROM product WHERE price BETWEEN 10 AND 12;
SELECT id FROM review WHERE written_at < timestamptz '2022-01-01 03:00+01';
SELECT count(*) FROM purchase WHERE shipped_on > now() + interval '90 years';
SELECT count(*) FROM purchase WHERE shipped_on = timestamp '2022-01-05';
SELECT id FROM review WHERE id > 0 AND id >= 700 AND id < 90000000 AND id <= 710;
SELECT id FROM review WHERE (NULL::integer IS NULL OR buyer_id = NULL) AND (12 = 0 OR product_id = 12);
SELECT count_reviews(9, NULL), count_reviews(NULL, 9);

-- Pages
SELECT id FROM purchase WHERE seller_id = 1 AND (placed_at, id) < ('2022-01-03', 960) ORDER BY placed_at DESC, id DESC LIMIT 25;
SELECT * FROM line WHERE (purchase_id, place) < (801, 1) ORDER BY purchase_id DESC, place DESC LIMIT 25;
SELECT id FROM review WHERE (written_at, id) < ('2022-01-03', 9) ORDER BY written_at DESC, id DESC LIMIT 25;
SELECT id FROM purchase WHERE shipped_on IS NULL ORDER BY id LIMIT 25;
SELECT id FROM purchase WHERE state = 'paid' AND NOT is_hidden ORDER BY placed_at DESC LIMIT 25;
SELECT DISTINCT buyer_id FROM purchase ORDER BY buyer_id LIMIT 25;
SELECT * FROM last_purchase LIMIT 25;
SELECT * FROM rating WHERE reviews > 1 ORDER BY product_id DESC LIMIT 25;
SELECT id, sum(total) OVER (ORDER BY id), lag(total) OVER (ORDER BY id) FROM purchase ORDER BY id LIMIT 25;
SELECT id FROM (SELECT id, row_number() OVER (ORDER BY id DESC) AS n FROM purchase) s WHERE n BETWEEN 26 AND 50;
SELECT id FROM history ORDER BY id LIMIT 26;
SELECT shipped_on FROM purchase ORDER BY shipped_on FETCH FIRST 5 ROWS WITH TIES;
SELECT min(placed_at), max(placed_at) FROM visible WHERE seller_id = 1;
SELECT b.id, count(r.id) FROM buyer b LEFT JOIN review r ON r.buyer_id = b.id GROUP BY b.id ORDER BY b.id DESC LIMIT 25;
SELECT DISTINCT p.id, p.total FROM purchase p LEFT JOIN line l ON l.purchase_id = p.id WHERE l.quantity > 1 ORDER BY p.id LIMIT 25;
SELECT p.id FROM line l JOIN purchase p ON p.id = l.purchase_id ORDER BY l.purchase_id DESC, p.total LIMIT 25;

-- Views and subqueries
SELECT * FROM receipt WHERE id = 501;
SELECT id FROM receipt WHERE upper(email) = 'BUYER9@EXAMPLE.TEST';
SELECT id, inviter FROM receipt WHERE seller_id = 1 ORDER BY placed_at DESC LIMIT 25;
SELECT r.inviter FROM line l LEFT JOIN receipt r ON r.id = l.purchase_id WHERE l.product_id = 9;
SELECT * FROM guarded WHERE id = 500;
SELECT * FROM newest_first LIMIT 25;
SELECT * FROM newest_first WHERE buyer_id = 9;
SELECT * FROM rating WHERE product_id IN (9, 10);
SELECT p.sku, r.stars FROM product p LEFT JOIN rating r ON r.product_id = p.id WHERE p.id = 9;
SELECT id FROM ranked WHERE product_id = 9 AND rank <= 3;
SELECT h.* FROM buyer b JOIN history h ON h.buyer_id = b.id WHERE b.phone = '55512';
SELECT * FROM (SELECT buyer_id FROM purchase UNION SELECT buyer_id FROM review) s WHERE buyer_id = 9;
WITH paid AS (SELECT * FROM purchase WHERE state = 'paid') SELECT id FROM paid WHERE buyer_id = 9;
WITH p AS NOT MATERIALIZED (SELECT * FROM buyer) SELECT b.email FROM p a JOIN p b ON b.id = a.invited_by WHERE a.id = 9;
SELECT total FROM sold_by(1) WHERE id = 500;
SELECT id, (SELECT stars FROM rating WHERE product_id = p.id) FROM product p ORDER BY price LIMIT 25;

-- Joins
SELECT l.* FROM purchase p JOIN line l ON l.purchase_id = p.id WHERE p.buyer_id = 10;
SELECT p.sku FROM buyer b JOIN product p ON p.id = ANY (b.favorites) WHERE b.id = 9;
SELECT o.id FROM buyer b JOIN buyer o ON o.id = b.invited_by OR o.invited_by = b.id WHERE b.id = 15;
SELECT h, count(r.id) FROM generate_series(timestamp '2022-01-02', '2022-01-02 05:00', '1 hour') h LEFT JOIN review r ON r.written_at >= h AND r.written_at < h + interval '1 hour' GROUP BY h;
SELECT l.* FROM (VALUES (5, 0), (7, 1)) v (id, place) JOIN line l ON (l.purchase_id, l.place) = (v.id, v.place);
SELECT p.total FROM jsonb_to_recordset('[{"id": 5}, {"id": 6}]') AS j (id bigint) JOIN purchase p USING (id);
SELECT p.id, d.sku FROM purchase p LEFT JOIN (line l JOIN product d ON d.id = l.product_id) ON l.purchase_id = p.id WHERE p.buyer_id = 10;
SELECT p.id, l.place FROM line l RIGHT JOIN purchase p ON l.purchase_id = p.id JOIN buyer b ON b.id = p.buyer_id WHERE b.phone = '55512';
SELECT p.id FROM purchase p LEFT JOIN line l ON l.purchase_id = p.id LEFT JOIN product d ON d.id = l.product_id WHERE d.sku LIKE 'P0000012%';
SELECT p.sku FROM product p LEFT JOIN rating r ON r.product_id = p.id WHERE p.price < 3;
SELECT r.id FROM buyer b FULL JOIN review r ON r.buyer_id = b.id WHERE b.id = 9;
SELECT s.id, p.id FROM seller s, LATERAL (SELECT id FROM purchase WHERE seller_id = s.id ORDER BY placed_at DESC LIMIT 3) p WHERE s.id < 6;
WITH RECURSIVE up AS (SELECT * FROM buyer WHERE id = 19 UNION SELECT b.* FROM up JOIN buyer b ON b.id = up.invited_by) SELECT r.id FROM up JOIN review r ON r.buyer_id = up.id;

-- Semi-joins and anti-joins
SELECT id FROM purchase p WHERE EXISTS (SELECT FROM line l JOIN product d ON d.id = l.product_id WHERE l.purchase_id = p.id AND d.sku = 'P0000012');
SELECT id FROM buyer WHERE id IN (SELECT buyer_id FROM purchase WHERE id IN (SELECT purchase_id FROM line WHERE product_id = 9));
SELECT id FROM purchase WHERE buyer_id = 10 AND id IN (SELECT purchase_id FROM line WHERE quantity > 1);
SELECT id FROM purchase WHERE buyer_id IN (SELECT 9 UNION SELECT id FROM buyer WHERE invited_by = 11) ORDER BY id DESC LIMIT 25;
SELECT id FROM purchase p WHERE NOT EXISTS (SELECT FROM line WHERE purchase_id = p.id) ORDER BY id LIMIT 25;
SELECT p.id FROM purchase p LEFT JOIN line l ON l.purchase_id = p.id WHERE l.purchase_id IS NULL ORDER BY p.id LIMIT 25;
SELECT id, EXISTS (SELECT FROM visible WHERE buyer_id = b.id) FROM buyer b ORDER BY id LIMIT 25;
SELECT EXISTS (SELECT FROM purchase p JOIN line l ON l.purchase_id = p.id WHERE p.state = 'paid');
SELECT id FROM review WHERE (product_id, written_at) IN (SELECT product_id, max(written_at) FROM review WHERE product_id < 6 GROUP BY 1);

-- Skewed values
SELECT id FROM purchase WHERE seller_id = 9 ORDER BY id DESC LIMIT 25;
SELECT id FROM purchase WHERE seller_id = 1 ORDER BY id DESC LIMIT 25;
SELECT id FROM purchase WHERE state = 'shipped' ORDER BY id LIMIT 25;
SELECT id FROM purchase WHERE state = 'disputed' ORDER BY id LIMIT 25;
SELECT id FROM purchase WHERE seller_id = 9 AND state = 'shipped';
SELECT id FROM purchase WHERE seller_id = 1 AND state = 'disputed';
SELECT id FROM purchase WHERE seller_id IN (1, 9) ORDER BY id DESC LIMIT 25;
SELECT b.email FROM purchase p JOIN buyer b ON b.id = p.buyer_id WHERE p.state = 'shipped' ORDER BY b.id LIMIT 25;
SELECT b.email FROM purchase p JOIN buyer b ON b.id = p.buyer_id WHERE p.state = 'disputed' ORDER BY b.id LIMIT 25;

-- Changes
UPDATE outbox o SET taken_by = 1 FROM (SELECT number FROM outbox WHERE taken_by IS NULL AND topic = 'topic1' ORDER BY due_at LIMIT 10 FOR UPDATE SKIP LOCKED) due WHERE o.number = due.number RETURNING o.number;
DELETE FROM outbox WHERE ctid IN (SELECT ctid FROM outbox ORDER BY number LIMIT 50);
WITH old AS (SELECT ctid FROM review ORDER BY written_at LIMIT 20 FOR UPDATE) DELETE FROM review r USING old WHERE r.ctid = old.ctid;
UPDATE product p SET price = v.price FROM (VALUES (5, 1.5), (6, 2.5)) v (id, price) WHERE p.id = v.id;
DELETE FROM line l USING purchase p, buyer b WHERE p.id = l.purchase_id AND b.id = p.buyer_id AND b.phone = '55512';
UPDATE purchase p SET is_hidden = true WHERE EXISTS (SELECT FROM line WHERE purchase_id = p.id AND product_id = 9);
MERGE INTO line l USING (SELECT id FROM purchase WHERE buyer_id = 10) p ON l.purchase_id = p.id AND l.place = 0 WHEN MATCHED THEN UPDATE SET quantity = 9 WHEN NOT MATCHED THEN INSERT VALUES (p.id, 0, 1, 1);
WITH gone AS (DELETE FROM line WHERE product_id = 9 RETURNING purchase_id) UPDATE purchase SET total = 0 FROM gone WHERE id = purchase_id;
DELETE FROM purchase WHERE buyer_id = 10;

-- Whole tables
SELECT count(*) FROM purchase WHERE seller_id = 1;
SELECT count(*) FROM receipt;
SELECT count(DISTINCT buyer_id) FROM purchase;
SELECT date_trunc('month', placed_at), sum(total) FROM purchase GROUP BY 1;
SELECT p.state, sum(l.quantity * d.price) FROM purchase p JOIN line l ON l.purchase_id = p.id JOIN product d ON d.id = l.product_id GROUP BY 1;
SELECT count(*) FROM purchase p WHERE NOT EXISTS (SELECT FROM line WHERE purchase_id = p.id);
SELECT id FROM buyer WHERE email ILIKE '%r1234@%';
SELECT id FROM purchase ORDER BY total DESC, id LIMIT 25;
SELECT count(*) FROM ranked WHERE rank = 1;
