-- Each paragraph follows: CREATE TABLE t (id int PRIMARY KEY, s varchar(9) DEFAULT 'old', k int), and two rows.

ALTER TABLE t MODIFY s varchar(9) DEFAULT 'new', MODIFY k int DEFAULT 9;
INSERT INTO t (id) VALUES (3);

ALTER TABLE t ALTER COLUMN s SET DEFAULT 'né', ALTER k SET DEFAULT (1 + 1);
INSERT INTO t (id) VALUES (3);
ALTER TABLE t ALTER s DROP DEFAULT, ALTER k SET DEFAULT NULL;
INSERT INTO t VALUES (4, 'x', DEFAULT);

ALTER TABLE t ADD z varchar(9) DEFAULT 'z' AFTER id, ADD COLUMN y int FIRST;
INSERT INTO t VALUES (0, 3, 'for z', 'for s', 1);
ALTER TABLE t MODIFY k int AFTER y, ALTER z SET DEFAULT 'later';
INSERT INTO t VALUES (0, 2, 4, DEFAULT, '8');

ALTER TABLE t ADD (a int NOT NULL, b text NOT NULL, c enum('x', 'y') NOT NULL), ADD IF NOT EXISTS k text;

ALTER TABLE t ADD KEY (k, id), ADD KEY (k);
ALTER TABLE t DROP COLUMN k, DROP IF EXISTS absent;
INSERT INTO t VALUES (3, 'c');
ALTER TABLE t ADD k int DEFAULT 5;

ALTER TABLE t ADD g int AS (id * 2);
ALTER TABLE t RENAME COLUMN id TO `new id`, CHANGE s was text DEFAULT 'w' FIRST;
ALTER TABLE t ADD s int;
INSERT INTO t (`new id`, s) VALUES (3, 3);

ALTER TABLE t ADD e enum('a', 'b'), ADD c char(4), ADD d decimal(5,2), ADD f tinyint(1) DEFAULT 5, ADD day date;
INSERT INTO t VALUES (3, '007', 007, 1, 'a  ', 1.5, 1, 240304);
ALTER TABLE t MODIFY e enum('b', 'a'), MODIFY c varchar(9), MODIFY d decimal(9,3), MODIFY k text,
  MODIFY f tinyint(1), MODIFY day datetime;

ALTER TABLE t MODIFY id bigint AUTO_INCREMENT;
INSERT INTO t (k) VALUES (3);
ALTER TABLE t CHANGE id n int AUTO_INCREMENT;
INSERT INTO t (k) VALUES (4);

DROP TABLE t;
CREATE TABLE t (s text);
INSERT INTO t VALUES ('b'), ('a');
ALTER TABLE t ADD id int AUTO_INCREMENT PRIMARY KEY FIRST;
INSERT INTO t VALUES (NULL, 'c');

ALTER TABLE t MODIFY id int AUTO_INCREMENT, AUTO_INCREMENT = 50;
TRUNCATE t;
CREATE TABLE IF NOT EXISTS t (other int);
INSERT INTO t (k) VALUES (3);

CREATE OR REPLACE TABLE t (other int);
INSERT INTO t VALUES (3);

INSERT INTO t SET id = 3, `s` = concat('a=', ',;');
INSERT t SET k := 2,
  id = 4, s = DEFAULT; INSERT INTO `t` SET id=5,s='values';

CREATE TABLE u (id int, s text);
INSERT INTO u VALUES (8, 'u');
RENAME TABLE t WAIT 5 TO old, u TO t;
INSERT INTO t VALUES (9, 't');

ALTER TABLE t RENAME TO u, ADD z int DEFAULT 3;
INSERT INTO u (id) VALUES (3);
ALTER IGNORE TABLE u ADD UNIQUE (k), RENAME t;

ALTER TABLE t MODIFY id int AUTO_INCREMENT;
SET auto_increment_increment = 5, auto_increment_offset = 2;
INSERT INTO t (id) VALUES (3);
SET auto_increment_increment = 1, auto_increment_offset = 1, insert_id = 4;
INSERT INTO t (k) VALUES (4), (5);

ALTER TABLE t MODIFY id int AUTO_INCREMENT;
SET auto_increment_increment = 10, auto_increment_offset = 3;
INSERT INTO t (k) VALUES (3);
SET auto_increment_increment = DEFAULT, auto_increment_offset = 1;
INSERT INTO t (k) VALUES (4), (5);

INSERT INTO t (id) VALUES (0);
SET sql_mode = CONCAT(@@sql_mode, ',NO_AUTO_VALUE_ON_ZERO');
ALTER TABLE t MODIFY id int NOT NULL AUTO_INCREMENT, AUTO_INCREMENT = 3;

CREATE OR REPLACE TABLE t (id int, s text);
INSERT INTO t (s) VALUES ('b'), ('a');
ALTER TABLE t MODIFY id int AUTO_INCREMENT PRIMARY KEY, AUTO_INCREMENT = 50;

CREATE OR REPLACE TABLE t (a date, b datetime(1), c time, d decimal(5,2), e json, f blob, g float, h int);
INSERT INTO t VALUES ('2024-03-04', '2024-03-04 05:06:07.8', '05:06:07', -0.50, '[1]', x'6162', 1.5, 2024);
ALTER TABLE t MODIFY a text, MODIFY b text, MODIFY c text, MODIFY d text, MODIFY e text, MODIFY f text,
  MODIFY g double, MODIFY h year;
