-- The scripts in this folder run once for the cluster. Replace this one with your own.
CREATE TABLE greetings (id serial PRIMARY KEY, text text NOT NULL);
INSERT INTO greetings (text) VALUES ('hello');
