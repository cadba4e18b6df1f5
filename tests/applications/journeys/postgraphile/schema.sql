CREATE TABLE keeper (id serial PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE hive (id serial PRIMARY KEY, keeper_id int REFERENCES keeper, kg numeric);
INSERT INTO keeper (name) VALUES ('Ann');
INSERT INTO hive (keeper_id, kg) VALUES (1, 2), (1, 3);
CREATE FUNCTION heavy(over numeric) RETURNS SETOF hive STABLE LANGUAGE sql AS 'SELECT * FROM hive WHERE kg > $1';
