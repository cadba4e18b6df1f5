CREATE TABLE keeper (id int PRIMARY KEY, name text NOT NULL DEFAULT 'x');
CREATE INDEX by_name ON keeper (name);
INSERT INTO keeper VALUES (1, 'Ann');
CREATE TABLE hive (keeper int REFERENCES keeper);
