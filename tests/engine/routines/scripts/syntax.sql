DO $$ BEGIN x := 1; END $$;
--> ERROR 42601: "x" is not a known variable
DO $$ BEGIN RAISE NOTICE '% %', 1; END $$;
--> ERROR 42601: too few parameters specified for RAISE
--> compilation of PL/pgSQL function "inline_code_block" near line 1
DO $$ BEGIN IF true THEN SELEC 1; END IF; END $$;
--> ERROR 42601: syntax error at or near "SELEC"
DO $$ BEGIN IF false THEN PERFORM 1 FROM WHERE; END IF; END $$;
--> ERROR 42601: syntax error at or near "WHERE"
DO $$ BEGIN IF true; END $$;
--> ERROR 42601: missing "THEN" at end of SQL expression
DO $$ BEGIN IF (true THEN END IF; END $$;
--> ERROR 42601: mismatched parentheses at or near ";"
DO $$ BEGIN NULL END $$;
--> ERROR 42601: syntax error at or near "END"
DO $$ BEGIN RETURN 1; END $$;
--> ERROR 42804: RETURN cannot have a parameter in function returning void
DO $$ BEGIN RETURN NEXT 1; END $$;
--> ERROR 42804: cannot use RETURN NEXT in a non-SETOF function
DO $$ BEGIN EXIT; END $$;
--> ERROR 42601: EXIT cannot be used outside a loop, unless it has a label
DO $$ <<b>> BEGIN CONTINUE b; END $$;
--> ERROR 42601: block label "b" cannot be used in CONTINUE
DO $$ BEGIN LOOP EXIT nowhere; END LOOP; END $$;
--> ERROR 42601: there is no label "nowhere" attached to any block or loop enclosing this statement
DO $$ <<a>> BEGIN END b $$;
--> ERROR 42601: end label "b" differs from block's label "a"
DO $$ DECLARE x int; x text; BEGIN END $$;
--> ERROR 42601: duplicate declaration at or near "x"
DO $$ DECLARE x CONSTANT int := 1; BEGIN x := 2; END $$;
--> ERROR 22005: variable "x" is declared CONSTANT
DO $$ DECLARE x int NOT NULL; BEGIN END $$;
--> ERROR 22004: variable "x" must have a default value, since it's declared NOT NULL
DO $$ DECLARE x nothing; BEGIN END $$;
--> ERROR 42704: type "nothing" does not exist
DO $$ DECLARE x nothing%ROWTYPE; BEGIN END $$;
--> ERROR 42P01: relation "nothing" does not exist
--> compilation of PL/pgSQL function "inline_code_block" near line 1
DO $$ DECLARE x anyelement; BEGIN END $$;
--> ERROR 0A000: variable "x" has pseudo-type anyelement
--> compilation of PL/pgSQL function "inline_code_block" near line 1
DO $$ DECLARE x int COLLATE "C"; BEGIN END $$;
--> ERROR 42804: collations are not supported by type integer
DO $$ DECLARE x int; BEGIN OPEN x FOR SELECT 1; END $$;
--> ERROR 42804: variable "x" must be of type cursor or refcursor
DO $$ DECLARE c CURSOR (a int, b int) FOR SELECT a; BEGIN OPEN c(1); END $$;
--> ERROR 42601: not enough arguments for cursor "c"
DO $$ DECLARE c CURSOR (a int) FOR SELECT a; BEGIN OPEN c(1, 2); END $$;
--> ERROR 42601: too many arguments for cursor "c"
DO $$ DECLARE c refcursor; x int; BEGIN FETCH ALL FROM c INTO x; END $$;
--> ERROR 0A000: FETCH statement cannot return multiple rows
DO $$ DECLARE r record; x int; BEGIN SELECT 1, 2 INTO r, x; END $$;
--> ERROR 42601: record variable cannot be part of multiple-item INTO list
DO $$ BEGIN FOR r IN SELECT 1 LOOP END LOOP; END $$;
--> ERROR 42601: loop variable of loop over rows must be a record variable or list of scalar variables
DO $$ BEGIN EXCEPTION WHEN nonsense THEN END $$;
--> ERROR 42704: unrecognized exception condition "nonsense"
--> compilation of PL/pgSQL function "inline_code_block" near line 1
DO $$ BEGIN EXCEPTION WHEN SQLSTATE '1' THEN END $$;
--> ERROR 42601: invalid SQLSTATE code at or near "'1'"
DO $$ DECLARE x text; BEGIN GET DIAGNOSTICS x = MESSAGE_TEXT; END $$;
--> ERROR 42601: diagnostics item MESSAGE_TEXT is not allowed in GET CURRENT DIAGNOSTICS
CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN; END $$;
--> ERROR 42601: missing expression at or near ";"
CREATE FUNCTION f(OUT a int) LANGUAGE plpgsql AS $$ BEGIN RETURN 1; END $$;
--> ERROR 42804: RETURN cannot have a parameter in function with OUT parameters
CREATE FUNCTION f() RETURNS SETOF int LANGUAGE plpgsql AS $$ BEGIN RETURN 1; END $$;
--> ERROR 42804: RETURN cannot have a parameter in function returning set
CREATE PROCEDURE p() LANGUAGE plpgsql AS $$ BEGIN RETURN 1; END $$;
--> ERROR 42601: RETURN cannot have a parameter in a procedure
CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.any := TG_ARGV[0]; RETURN NEW; END $$;
