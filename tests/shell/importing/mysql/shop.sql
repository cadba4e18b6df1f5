-- The database behind mariadb-dump.sql and mysqldump.sql, which those programs wrote with --routines --events.
SET NAMES utf8mb4, sql_mode = '', time_zone = '+02:00';
CREATE TABLE Customer (
  Id int unsigned AUTO_INCREMENT PRIMARY KEY,
  Name varchar(40) NOT NULL COMMENT 'It''s; a name',
  bio text,
  active tinyint(1) NOT NULL DEFAULT 1,
  size enum('small', 'large', 'it''s') DEFAULT 'small',
  changed timestamp NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP,
  UNIQUE KEY name (Name(10)), FULLTEXT KEY words (bio)
) DEFAULT CHARSET = utf8mb4 COMMENT 'People';
INSERT INTO Customer VALUES
  (1, 'Zoë', 'a\tb\nc\r\\n \' " ),( NULL; /* 😀 \Z \\', 1, 'large', '2024-01-01 12:00:00'),
  (2, 'adam', NULL, 0, 'small', NULL), (3, 'NULL', '', 1, 'it''s', NULL), (40, 'gone', '', 1, NULL, NULL);
DELETE FROM Customer WHERE Id = 40;
CREATE TABLE `order` (
  id bigint unsigned AUTO_INCREMENT PRIMARY KEY,
  customer int unsigned,
  quantity int NOT NULL DEFAULT 1,
  price decimal(10, 2) DEFAULT -1.5,
  total decimal(12, 2) AS (quantity * price) STORED,
  placed datetime(3) DEFAULT CURRENT_TIMESTAMP(3),
  KEY name (placed DESC),
  CONSTRAINT positive CHECK (quantity > 0),
  CONSTRAINT buyer FOREIGN KEY (customer) REFERENCES Customer (Id) ON DELETE CASCADE
);
INSERT INTO `order` (customer, quantity, price, placed) VALUES
  (1, 2, 9.99, '2024-01-31 10:00:00.750'), (1, 7, 0.5, '2024-03-01'), (2, 1, NULL, NULL);
CREATE TABLE odd (
  id int PRIMARY KEY, big bigint unsigned, flag tinyint(1), one bit(1) DEFAULT b'1', bits bit(10) DEFAULT b'101',
  tags set('a', 'b'), doc json, born year, clock time, span time(1), day date NOT NULL DEFAULT '0000-00-00',
  raw blob, nul text, ratio double, padded int(5) zerofill
);
INSERT INTO odd VALUES
  (1, 18446744073709551615, 2, 1, 551, 'a,b', '{"a": "b\\"c"}', 1999, '23:59:59', '-838:00:01.5', '0000-00-00',
    0x00FF275C0A0D1A2229, 'a\0b', 1e-300, 42),
  (2, 0, 0, 0, 0, '', NULL, NULL, NULL, '01:00:00', '2024-02-29', '', 'plain', -0.1, NULL);
CREATE VIEW sales AS SELECT c.Name, count(o.id) AS orders, sum(o.total) AS total, avg(o.quantity) AS mean,
  sum(o.quantity > 1) AS bulk, group_concat(o.id ORDER BY o.id DESC SEPARATOR '+') AS ids
  FROM Customer c LEFT JOIN `order` o ON o.customer = c.Id GROUP BY c.Name;
CREATE VIEW best AS SELECT Name FROM sales WHERE orders AND Name LIKE 'z%';
CREATE VIEW texts AS SELECT Id, length(Name) AS bytes, char_length(Name) AS letters, concat(Name, Id, bio) AS joined,
  if(active, 'yes', 'no') AS state, Name = 'ADAM' AS adam, Name IN ('zoe', 'x') AS zoe, active + 1 AS more,
  upper(size) AS size, ifnull(bio, 'none') AS bio, substr(Name, 2, 2) AS part FROM Customer WHERE active = 1 OR Id = 2;
CREATE VIEW numbers AS SELECT id, quantity / 3 AS third, quantity DIV 2 AS half, quantity % (id - 1) AS rest,
  quantity * 2000000000 AS big, round(price, 1) AS rounded, greatest(price, 1) AS most, year(placed) AS y,
  date_format(placed, '%d.%m.%Y at %H:%i') AS shown, datediff(placed, '2024-01-01') AS days,
  placed + INTERVAL 1 MONTH AS due, CASE WHEN price > 1 THEN 'high' ELSE 'low' END AS class FROM `order`;
CREATE VIEW first_name AS SELECT Name FROM Customer ORDER BY Name LIMIT 1;
CREATE VIEW sounds AS SELECT soundex(Name) AS sound FROM Customer;
DELIMITER //
CREATE TRIGGER tidy BEFORE INSERT ON Customer FOR EACH ROW BEGIN SET NEW.Name = trim(NEW.Name); END//
CREATE PROCEDURE fill() BEGIN
-- It isn't data.
INSERT INTO odd (id) VALUES (9);
END//
DELIMITER ;
CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO DELETE FROM odd;
