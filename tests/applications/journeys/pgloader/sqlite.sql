CREATE TABLE keeper (id integer PRIMARY KEY AUTOINCREMENT, name text NOT NULL UNIQUE, born date, photo blob);
CREATE TABLE hive (
    id integer PRIMARY KEY,
    keeper_id integer REFERENCES keeper (id) ON DELETE CASCADE,
    kg decimal(8, 2),
    seen datetime DEFAULT CURRENT_TIMESTAMP
);
CREATE INDEX by_keeper ON hive (keeper_id);
INSERT INTO keeper VALUES (1, 'Ann', '1990-01-02', x'00ff'), (2, 'Björn', NULL, NULL);
WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 2000)
INSERT INTO hive (id, keeper_id, kg) SELECT n, 1 + n % 2, n / 4.0 FROM numbers;
