-- Pages and lookups
SELECT * FROM account WHERE token = md5('12')::uuid;
SELECT b.*, a.holder FROM bill b JOIN account a ON a.id = b.account WHERE b.reseller = 1 ORDER BY b.day DESC, b.id LIMIT 30;
SELECT * FROM bill WHERE reseller = 1 ORDER BY gross DESC, id LIMIT 30;
SELECT a.holder, (SELECT max(day) FROM bill WHERE account = a.id) FROM account a WHERE reseller = 9 ORDER BY 1 LIMIT 30;
SELECT b.reference, c.service, c.net FROM bill b JOIN charge c ON c.bill = b.id WHERE b.account = 12;
SELECT * FROM phone_call WHERE account = 12 ORDER BY began DESC LIMIT 20;
SELECT id, began FROM phone_call WHERE callee = '+441000271';

-- Counts
SELECT count(*) FROM phone_call WHERE reseller = 1;
SELECT count(*) FROM bill WHERE reseller = 1 AND state = 'settled';
SELECT began::date, count(*) FROM phone_call WHERE reseller = 1 AND began >= '2024-10-01' GROUP BY 1;
SELECT count(DISTINCT account) FROM phone_call WHERE began >= '2024-12-01';

-- Usage
SELECT date_trunc('week', began), sum(seconds), sum(cost) FROM phone_call WHERE began >= '2024-11-01' GROUP BY 1;
SELECT route ->> 'carrier', avg((route ->> 'hops')::integer) FROM phone_call WHERE began >= '2024-12-01' GROUP BY 1;
SELECT reseller, max(seconds) FROM phone_call GROUP BY 1;
SELECT * FROM phone_call WHERE began >= '2024-12-01' ORDER BY seconds DESC, id LIMIT 10;
SELECT began, callee, seconds, cost FROM phone_call WHERE reseller = 9 ORDER BY began;
SELECT a.id, sum(p.seconds * t.per_minute) FROM phone_call p JOIN account a ON a.id = p.account JOIN tariff t ON t.id = a.tariff WHERE p.reseller = 1 AND p.began >= '2024-12-01' GROUP BY 1;

-- Reports
SELECT extract(month FROM day), state, sum(gross) FROM bill GROUP BY 1, 2;
SELECT a.city, c.service, sum(c.net) FROM charge c JOIN bill b ON b.id = c.bill JOIN account a ON a.id = b.account WHERE b.day >= '2024-11-01' GROUP BY CUBE (1, 2);
SELECT * FROM debt WHERE reseller = 1 ORDER BY amount DESC, account LIMIT 20;
SELECT id FROM account a WHERE reseller = 1 AND NOT EXISTS (SELECT FROM bill WHERE account = a.id AND state = 'sent');
SELECT day, sum(sum(gross)) OVER (ORDER BY day) FROM bill WHERE reseller = 9 GROUP BY day;

-- Under policies
SELECT * FROM bill WHERE state = 'sent' ORDER BY day, id LIMIT 30;
SELECT sum(cost) FROM phone_call WHERE began >= '2024-12-15';
SELECT service, sum(net) FROM charge c JOIN bill b ON b.id = c.bill WHERE day >= '2024-12-01' GROUP BY 1;

-- Small changes
UPDATE bill SET state = 'sent' WHERE reseller = 1 AND day >= '2024-12-01' AND state = 'new';
DELETE FROM phone_call WHERE account = 12 AND began < '2024-07-01';
INSERT INTO charge SELECT -1 - id, id, 'reminder', 5 FROM bill WHERE state = 'sent' AND day < '2024-01-15';
