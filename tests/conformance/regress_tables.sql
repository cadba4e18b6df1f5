-- Small substitutes for the tables that PostgreSQL's regression files share. They have the expected columns, but other
-- rows than the originals.
GRANT ALL ON SCHEMA public TO PUBLIC;
CREATE TABLE char_tbl (f1 char(4));
INSERT INTO char_tbl VALUES ('k'), ('kl'), ('klmn'), ('klmn');
CREATE TABLE varchar_tbl (f1 varchar(4));
INSERT INTO varchar_tbl SELECT f1 FROM char_tbl;
CREATE TABLE text_tbl (f1 text);
INSERT INTO text_tbl VALUES ('doh!'), ('some other words');
CREATE TABLE float8_tbl (f1 float8);
INSERT INTO float8_tbl VALUES (0), (-31.25), (-1100.6), (-2.5e200), (-2.5e-200);
CREATE TABLE int2_tbl (f1 int2);
INSERT INTO int2_tbl VALUES (0), (2468), (-2468), (32767), (-32767);
CREATE TABLE int4_tbl (f1 int4);
INSERT INTO int4_tbl VALUES (0), (123456), (-123456), (2147483647), (-2147483647);
CREATE TABLE int8_tbl (q1 int8, q2 int8);
INSERT INTO int8_tbl VALUES
    (123, 456), (123, 4567890123456789), (4567890123456789, 123),
    (4567890123456789, 4567890123456789), (4567890123456789, -4567890123456789);

CREATE TABLE tenk1 AS
SELECT k AS unique1, i AS unique2, k % 2 AS two, k % 4 AS four, k % 10 AS ten, k % 20 AS twenty, k % 100 AS hundred,
    k AS thousand, k AS twothousand, k AS fivethous, k AS tenthous, 2 * (k % 100) + 1 AS odd, 2 * (k % 100) AS even,
    rpad(chr(65 + k % 26) || chr(65 + k / 26), 6, 'A') AS stringu1,
    rpad(chr(65 + i % 26) || chr(65 + i / 26), 6, 'A') AS stringu2,
    (ARRAY['AAAAxx', 'HHHHxx', 'OOOOxx', 'VVVVxx'])[i % 4 + 1] AS string4
FROM (SELECT i, (i * 263 + 7) % 500 AS k FROM generate_series(0, 499) AS i) AS shuffled;
CREATE TABLE tenk2 AS SELECT * FROM tenk1;
CREATE TABLE onek AS SELECT * FROM tenk1 WHERE unique1 < 200;
CREATE TABLE onek2 AS SELECT * FROM onek;
