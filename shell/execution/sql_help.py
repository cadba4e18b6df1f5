"""The text of ``\\h``: the statements that exdbsql knows, each with its syntax and a line on what it does."""

from collections.abc import Mapping

_ROUTINE_CHANGES = """name [(type, ...)]
    {option ... | RESET {setting | ALL} | RENAME TO name | OWNER TO role | SET SCHEMA name}"""
STATEMENTS: Mapping[str, tuple[str, str]] = {
    "SELECT": (
        "read rows",
        """[WITH [RECURSIVE] name [(column, ...)] AS (query), ...]
SELECT [DISTINCT [ON (expression, ...)]] {* | expression [[AS] name]}, ...
    [FROM {table | (query) | function(...) | LATERAL ...} [[AS] alias]
        [[INNER | LEFT | RIGHT | FULL | CROSS | NATURAL] JOIN ... {ON condition | USING (column, ...)}] ...]
    [WHERE condition]
    [GROUP BY {expression | ROLLUP (...) | CUBE (...) | GROUPING SETS (...)}, ...] [HAVING condition]
    [WINDOW name AS (PARTITION BY ... ORDER BY ...)]
    [{UNION | INTERSECT | EXCEPT} [ALL] query]
    [ORDER BY expression [ASC | DESC] [NULLS {FIRST | LAST}], ...]
    [LIMIT count] [OFFSET start]
or  TABLE name""",
    ),
    "VALUES": ("compute rows from expressions", "VALUES (expression, ...), ... [ORDER BY ...] [LIMIT count]"),
    "INSERT": (
        "add rows",
        """[WITH ...] INSERT INTO table [(column, ...)] [OVERRIDING {SYSTEM | USER} VALUE]
    {VALUES ({expression | DEFAULT}, ...), ... | query | DEFAULT VALUES}
    [ON CONFLICT [(column, ...) [WHERE condition] | ON CONSTRAINT name]
        {DO NOTHING | DO UPDATE SET column = expression, ... [WHERE condition]}]
    [RETURNING expression, ...]""",
    ),
    "UPDATE": (
        "change rows",
        """[WITH ...] UPDATE table [[AS] alias] SET column = {expression | DEFAULT}, ... [FROM table, ...]
    [WHERE condition] [RETURNING expression, ...]""",
    ),
    "DELETE": (
        "remove rows",
        """[WITH ...] DELETE FROM table [[AS] alias] [USING table, ...]
    [WHERE condition] [RETURNING expression, ...]""",
    ),
    "LOCK": (
        "lock tables until the transaction ends",
        """LOCK [TABLE] table, ... [IN mode MODE] [NOWAIT]
    mode: ACCESS SHARE | ROW SHARE | ROW EXCLUSIVE | SHARE UPDATE EXCLUSIVE | SHARE | SHARE ROW EXCLUSIVE
        | EXCLUSIVE | ACCESS EXCLUSIVE""",
    ),
    "LISTEN": ("receive the notifications of a channel", "LISTEN channel"),
    "UNLISTEN": ("stop receiving notifications", "UNLISTEN {channel | *}"),
    "NOTIFY": ("send a notification to the listeners on all nodes", "NOTIFY channel [, 'payload']"),
    "MERGE": (
        "insert, update or delete rows based on another table",
        """MERGE INTO table [[AS] alias] USING {table | (query)} [[AS] alias] ON condition
    WHEN {MATCHED | NOT MATCHED BY SOURCE} [AND condition]
        THEN {UPDATE SET column = expression, ... | DELETE | DO NOTHING}
    WHEN NOT MATCHED [BY TARGET] [AND condition] THEN {INSERT [(column, ...)] VALUES (expression, ...) | DO NOTHING}
    [RETURNING expression, ...]""",
    ),
    "TRUNCATE": ("remove every row", "TRUNCATE [TABLE] table, ... [RESTART IDENTITY | CONTINUE IDENTITY] [CASCADE]"),
    "COPY": (
        "copy rows from or to a file or a standard stream; \\copy uses client-side files",
        """COPY {table [(column, ...)] | (query)} {FROM | TO} {'file' | STDIN | STDOUT}
    [(FORMAT {text | csv}, HEADER [MATCH | lines], SKIP_BLANK_LINES, DELIMITER 'c', NULL 'text',
      QUOTE 'c', ESCAPE 'c', ENCODING 'name', ...)]
    [WHERE condition]""",
    ),
    "CREATE TABLE": (
        "create a table: replicated (the default), distributed, or local to each node",
        """CREATE [REPLICATED | DISTRIBUTED | LOCAL | TEMPORARY] TABLE [IF NOT EXISTS] name (
    column type [NOT NULL] [DEFAULT expression] [PRIMARY KEY] [UNIQUE] [CHECK (condition)]
        [REFERENCES table (column) [ON {DELETE | UPDATE} {CASCADE | RESTRICT | SET NULL | SET DEFAULT}]]
        [GENERATED {ALWAYS | BY DEFAULT} AS IDENTITY | GENERATED ALWAYS AS (expression) [STORED | VIRTUAL]], ...
    [, [CONSTRAINT name] {PRIMARY KEY (column, ...) | UNIQUE (column, ...) | CHECK (condition)
        | FOREIGN KEY (column, ...) REFERENCES table (column, ...)} [DEFERRABLE [INITIALLY DEFERRED]]] )
    [ON COMMIT {PRESERVE ROWS | DELETE ROWS | DROP}]
or  CREATE TABLE name (...) [REPLICATED | DISTRIBUTED | LOCAL]""",
    ),
    "CREATE TABLE AS": (
        "create a table from the result of a query",
        """CREATE [REPLICATED | DISTRIBUTED | LOCAL | TEMPORARY] TABLE [IF NOT EXISTS] name [(column, ...)]
    AS query [WITH [NO] DATA]""",
    ),
    "ALTER TABLE": (
        "change a table's columns and constraints",
        """ALTER TABLE [IF EXISTS] name
    ADD [COLUMN] [IF NOT EXISTS] column type ... | DROP [COLUMN] [IF EXISTS] column [CASCADE]
    | ALTER [COLUMN] column {TYPE type [USING expression] | SET DEFAULT expression | DROP DEFAULT
        | SET NOT NULL | DROP NOT NULL}
    | ADD [CONSTRAINT name] {UNIQUE (...) | CHECK (...) | FOREIGN KEY ...} | DROP CONSTRAINT [IF EXISTS] name
    | {ENABLE [REPLICA | ALWAYS] | DISABLE} TRIGGER {name | ALL | USER}
    | REPLICA IDENTITY {DEFAULT | FULL | NOTHING | USING INDEX name}
    | RENAME [COLUMN] column TO name | RENAME TO name""",
    ),
    "DROP TABLE": ("remove tables with their rows and indexes", "DROP TABLE [IF EXISTS] name, ... [CASCADE]"),
    "CREATE INDEX": (
        "create an index",
        """CREATE [UNIQUE] INDEX [IF NOT EXISTS] [name] ON table
    ({column | (expression)} [ASC | DESC] [NULLS {FIRST | LAST}], ...) [NULLS NOT DISTINCT] [WHERE condition]""",
    ),
    "ALTER INDEX": ("rename an index", "ALTER INDEX [IF EXISTS] name RENAME TO name"),
    "DROP INDEX": ("remove indexes", "DROP INDEX [IF EXISTS] name, ..."),
    "CREATE VIEW": ("create a view", "CREATE [OR REPLACE] VIEW name [(column, ...)] AS query"),
    "ALTER VIEW": ("rename a view", "ALTER VIEW [IF EXISTS] name RENAME TO name"),
    "DROP VIEW": ("remove views", "DROP VIEW [IF EXISTS] name, ... [CASCADE]"),
    "CREATE EVENT TRIGGER": (
        "call a function for each DDL command",
        """CREATE EVENT TRIGGER name ON {ddl_command_start | ddl_command_end | sql_drop}
    [WHEN TAG IN ('tag', ...)] EXECUTE FUNCTION function()""",
    ),
    "CREATE TEXT SEARCH CONFIGURATION": (
        "choose the dictionaries of full-text search",
        """CREATE TEXT SEARCH CONFIGURATION name ({COPY = configuration | PARSER = default})
ALTER TEXT SEARCH CONFIGURATION name {ADD | ALTER} MAPPING FOR token_type, ... WITH dictionary, ...""",
    ),
    "CREATE PUBLICATION": (
        "choose the changes that a consumer receives",
        """CREATE PUBLICATION name
    [FOR ALL TABLES | FOR {TABLE table [(column, ...)] [WHERE (condition)] | TABLES IN SCHEMA schema}, ...]
    [WITH (publish = 'insert, update, delete, truncate', publish_via_partition_root = boolean)]""",
    ),
    "CREATE SCHEMA": ("create a schema", "CREATE SCHEMA [IF NOT EXISTS] [name] [AUTHORIZATION role]"),
    "ALTER SCHEMA": ("change a schema", "ALTER SCHEMA name {RENAME TO name | OWNER TO role}"),
    "DROP SCHEMA": ("remove schemas", "DROP SCHEMA [IF EXISTS] name, ... [CASCADE]"),
    "CREATE DATABASE": (
        "create a database",
        "CREATE [DISTRIBUTED] DATABASE name [OWNER role] [TEMPLATE database] [LOCALE name] [IS_TEMPLATE bool]",
    ),
    "ALTER DATABASE": (
        "change a database",
        "ALTER DATABASE name {RENAME TO name | OWNER TO role | SET name = value | {IS_TEMPLATE | ALLOW_CONNECTIONS} bool}",
    ),
    "DROP DATABASE": ("remove a database", "DROP DATABASE [IF EXISTS] name [WITH (FORCE)]"),
    "CREATE SEQUENCE": (
        "create a sequence, whose values are unique across all nodes; see nextval('name')",
        """CREATE SEQUENCE [IF NOT EXISTS] name [AS {smallint | integer | bigint}]
    [START [WITH] number] [INCREMENT [BY] number] [CACHE number] [OWNED BY {table.column | NONE}]""",
    ),
    "ALTER SEQUENCE": (
        "change or rename a sequence",
        """ALTER SEQUENCE [IF EXISTS] name [RESTART [[WITH] number]] [INCREMENT [BY] number]
    [OWNED BY {table.column | NONE}]
ALTER SEQUENCE [IF EXISTS] name RENAME TO name""",
    ),
    "DROP SEQUENCE": ("remove sequences", "DROP SEQUENCE [IF EXISTS] name, ... [CASCADE]"),
    "CREATE TYPE": (
        "create an enum type or a composite type",
        "CREATE TYPE name AS ENUM ('label', ...)\nCREATE TYPE name AS (field type, ...)",
    ),
    "ALTER TYPE": (
        "add or rename labels, rename the type",
        """ALTER TYPE name ADD VALUE [IF NOT EXISTS] 'label' [{BEFORE | AFTER} 'label']
ALTER TYPE name RENAME VALUE 'label' TO 'label'
ALTER TYPE name RENAME TO name""",
    ),
    "DROP TYPE": ("remove types", "DROP TYPE [IF EXISTS] name, ... [CASCADE]"),
    "CREATE FUNCTION": (
        "create a function in SQL or PL/pgSQL",
        """CREATE [OR REPLACE] FUNCTION name ([[IN | OUT | INOUT | VARIADIC] [name] type [DEFAULT expression], ...])
    [RETURNS {[SETOF] type | TABLE (column type, ...) | TRIGGER}] [LANGUAGE {sql | plpgsql}]
    [IMMUTABLE | STABLE | VOLATILE] [STRICT] [SECURITY {INVOKER | DEFINER}] [SET setting = value] ...
    {AS $$ body $$ | RETURN expression | BEGIN ATOMIC statement; ... END}""",
    ),
    "ALTER FUNCTION": ("change a function", f"ALTER {{FUNCTION | ROUTINE}} {_ROUTINE_CHANGES}"),
    "DROP FUNCTION": ("remove functions", "DROP {FUNCTION | ROUTINE} [IF EXISTS] name [(type, ...)], ... [CASCADE]"),
    "CREATE PROCEDURE": (
        "create a procedure, which can commit and roll back",
        """CREATE [OR REPLACE] PROCEDURE name ([[IN | OUT | INOUT | VARIADIC] [name] type [DEFAULT expression], ...])
    [LANGUAGE {sql | plpgsql}] [SECURITY {INVOKER | DEFINER}] [SET setting = value] ...
    {AS $$ body $$ | BEGIN ATOMIC statement; ... END}""",
    ),
    "ALTER PROCEDURE": ("change a procedure", f"ALTER PROCEDURE {_ROUTINE_CHANGES}"),
    "DROP PROCEDURE": ("remove procedures", "DROP PROCEDURE [IF EXISTS] name [(type, ...)], ... [CASCADE]"),
    "CALL": ("run a procedure", "CALL name ([[name =>] value, ...])"),
    "DO": (
        "run a block of PL/pgSQL",
        """DO $$
    [DECLARE name type [:= expression]; ...]
    BEGIN statement; ... [EXCEPTION WHEN condition THEN statement; ...] END
$$""",
    ),
    "CREATE AGGREGATE": (
        "create an aggregate from functions",
        """CREATE [OR REPLACE] AGGREGATE name ({type, ... | *})
    (SFUNC = function, STYPE = type [, INITCOND = 'value'] [, FINALFUNC = function])""",
    ),
    "DROP AGGREGATE": ("remove aggregates", "DROP AGGREGATE [IF EXISTS] name ({type, ... | *}), ... [CASCADE]"),
    "CREATE TRIGGER": (
        "run a function when a table or view is changed",
        """CREATE [OR REPLACE] [CONSTRAINT] TRIGGER name {BEFORE | AFTER | INSTEAD OF}
    {INSERT | UPDATE [OF column, ...] | DELETE | TRUNCATE} [OR ...] ON table [DEFERRABLE [INITIALLY DEFERRED]]
    [REFERENCING {OLD | NEW} TABLE [AS] name ...] [FOR EACH {ROW | STATEMENT}] [WHEN (condition)]
    EXECUTE FUNCTION function (['argument', ...])""",
    ),
    "ALTER TRIGGER": ("rename a trigger", "ALTER TRIGGER name ON table RENAME TO name"),
    "DROP TRIGGER": ("remove a trigger", "DROP TRIGGER [IF EXISTS] name ON table"),
    "COMMENT": (
        "set the comment of an object",
        """COMMENT ON {TABLE | COLUMN | INDEX | SEQUENCE | TYPE | VIEW} name IS {'text' | NULL}
COMMENT ON {FUNCTION | PROCEDURE | AGGREGATE} name [(type, ...)] IS {'text' | NULL}
COMMENT ON {CONSTRAINT | TRIGGER} name ON table IS {'text' | NULL}""",
    ),
    "BEGIN": (
        "start a transaction; otherwise each statement commits separately",
        """BEGIN [ISOLATION LEVEL {READ COMMITTED | REPEATABLE READ | SERIALIZABLE}] [READ ONLY | READ WRITE]
or  START TRANSACTION ...""",
    ),
    "COMMIT": (
        "make the transaction's changes visible, on every node where they are replicated",
        "COMMIT [AND CHAIN]\nor  END ...",
    ),
    "ROLLBACK": (
        "undo the transaction, or what came after a savepoint",
        "ROLLBACK [AND CHAIN]\nor  ABORT ...\nROLLBACK TO [SAVEPOINT] name",
    ),
    "SAVEPOINT": (
        "define a savepoint in the transaction",
        "SAVEPOINT name\nRELEASE [SAVEPOINT] name\nROLLBACK TO [SAVEPOINT] name",
    ),
    "DECLARE": (
        "open a cursor; it closes with its transaction unless WITH HOLD is given",
        "DECLARE name [BINARY] [[NO] SCROLL] CURSOR [WITH HOLD] FOR query",
    ),
    "FETCH": (
        "read the next rows of a cursor; MOVE skips them",
        """FETCH [count | NEXT | PRIOR | FIRST | LAST | ALL | ABSOLUTE n | RELATIVE n | {FORWARD | BACKWARD} [count | ALL]]
    [FROM] name
MOVE ...
CLOSE {name | ALL}""",
    ),
    "PREPARE": (
        "prepare a statement with parameters $1, $2 ..., and execute it by name",
        """PREPARE name [(type, ...)] AS statement
EXECUTE name [(value, ...)]
DEALLOCATE {name | ALL}""",
    ),
    "SCATTER": (
        "push changes of DISTRIBUTED tables to other nodes, atomically",
        """SCATTER [TABLE] {table [WHERE (condition)], ... | ALL} TO {[NODE] id, ... | ALL | CONNECTED}
    [ON CONFLICT KEEP {SOURCE | TARGET}]
    ALL means every member, and fails if one is offline; CONNECTED skips those""",
    ),
    "GATHER": (
        "pull changes of DISTRIBUTED tables from other nodes, atomically",
        """GATHER [TABLE] {table [WHERE (condition)], ... | ALL} FROM {[NODE] id, ... | ALL | CONNECTED}
    [ON CONFLICT KEEP {SOURCE | TARGET} | RELOAD]
    RELOAD fetches all rows of one node again, and keeps the changes that it lacks
    ALL means every member, and fails if one is offline; CONNECTED skips those""",
    ),
    "EVICT": (
        "remove rows of DISTRIBUTED tables from this node only, once other nodes have them",
        """EVICT [TABLE] table [WHERE (condition)], ... RECEIVED BY [NODE] id, ... [CASCADE]
    a matching row stays until all these nodes have durably received it
    CASCADE also evicts the rows that reference it""",
    ),
    "QUARANTINE": (
        "retry, accept or discard the changes that exchanges have set aside on this node",
        """QUARANTINE RETRY {table [WHERE (condition)], ... | ALL} [FROM id, ...] [ON CONFLICT KEEP {SOURCE | TARGET}]
QUARANTINE {ACCEPT | DISCARD} {table [WHERE (condition)], ... | ALL} [FROM id, ...]
    TABLE exdb_quarantine lists them; the next exchange to its sender undoes a discarded change there
    ACCEPT applies them as changes of the table's owner, without the grants and policies of their site""",
    ),
    "ALTER CLUSTER": (
        "leave, join or stop the cluster, change its members or its leader, or force recovery",
        """ALTER CLUSTER DETACH                          leave the cluster to work locally
ALTER CLUSTER ATTACH [DISCARD LOCAL CHANGES]  rejoin; fails on local changes unless DISCARD saves them to a file
ALTER CLUSTER JOIN 'cluster id'               move to a restored cluster, keeping the node-local rows
ALTER CLUSTER STOP                            stop the cluster; waits until all active nodes have run it
ALTER CLUSTER REMOVE NODE id                  remove a member that will not return
ALTER CLUSTER NODE id RANK rank               give a member another rank
ALTER CLUSTER TRANSFER LEADERSHIP TO NODE id  make a voter the leader now
ALTER CLUSTER PREFER LEADER {id, ... | NONE}  store the nodes that should lead, the best first
ALTER CLUSTER MOVE HOME OF name TO NODE id    make a voter serve a database; FORCE goes on without a lost one
ALTER CLUSTER UPGRADE [SKIP ABSENT SITES] [WITHHOLD TABLES]
                                              activate the newest feature level once all members are upgraded
ALTER CLUSTER FORCE RECOVERY                  continue alone after the permanent loss of the other nodes""",
    ),
    "SHOW": (
        "show information about the database, the cluster, or a setting",
        """SHOW {TABLES | COLUMNS FROM table | INDEXES [FROM table] | CREATE TABLE table}
SHOW {CLUSTER | NODES | QUORUM | UNSHIPPED | EXCHANGES | TRANSACTION STATUS 'id'}
SHOW {ALL | setting | TRANSACTION ISOLATION LEVEL}""",
    ),
    "SET": (
        "change a setting of the session, or the modes of the transaction",
        """SET [SESSION | LOCAL] name {TO | =} {value | DEFAULT}
RESET {name | ALL}
SET TRANSACTION mode, ...
SET SESSION CHARACTERISTICS AS TRANSACTION mode, ...
SET CONSTRAINTS {ALL | name, ...} {DEFERRED | IMMEDIATE}
    mode: ISOLATION LEVEL level | READ ONLY | READ WRITE""",
    ),
    "CREATE ROLE": (
        "define a role",
        """CREATE {ROLE | USER} name [option ...] [IN ROLE role, ...]
    option: [NO]LOGIN | [NO]SUPERUSER | [NO]CREATEROLE | [NO]INHERIT | PASSWORD 'text' | VALID UNTIL 'time'""",
    ),
    "ALTER ROLE": (
        "change a role",
        """ALTER {ROLE | USER} name {option ... | RENAME TO name}
ALTER {ROLE | USER} {name | ALL} [IN DATABASE name] {SET setting {= value | FROM CURRENT} | RESET {setting | ALL}}""",
    ),
    "DROP ROLE": (
        "remove a role, or its objects and privileges",
        "DROP {ROLE | USER} [IF EXISTS] name, ...\nDROP OWNED BY role, ... [CASCADE]",
    ),
    "REASSIGN": ("give the objects of roles to another role", "REASSIGN OWNED BY role, ... TO role"),
    "GRANT": (
        "give privileges or membership",
        """GRANT {privilege, ... | ALL} ON objects TO {role | PUBLIC}, ... [WITH GRANT OPTION]
GRANT role, ... TO role, ... [WITH ADMIN OPTION]
    objects: [TABLE | SEQUENCE | SCHEMA | DATABASE] name, ... | {FUNCTION | PROCEDURE} name [(type, ...)], ...
        | ALL {TABLES | SEQUENCES | FUNCTIONS | PROCEDURES} IN SCHEMA name""",
    ),
    "REVOKE": (
        "remove privileges or membership",
        """REVOKE [GRANT OPTION FOR] {privilege, ... | ALL} ON objects FROM {role | PUBLIC}, ... [CASCADE]
REVOKE [ADMIN OPTION FOR] role, ... FROM role, ...""",
    ),
    "CHECKPOINT": ("write a checkpoint of this node", "CHECKPOINT"),
    "VACUUM": ("only records its time", "VACUUM [FULL] [FREEZE] [VERBOSE] [ANALYZE] [table, ...]"),
    "ANALYZE": ("only records its time", "ANALYZE [VERBOSE] [table [(column, ...)], ...]\nor  ANALYSE ..."),
    "REINDEX": ("accepted; has no effect", "REINDEX {INDEX | TABLE | SCHEMA | DATABASE} name"),
    "DISCARD": ("discard session state", "DISCARD {ALL | PLANS | SEQUENCES | TEMPORARY}"),
    "EXPLAIN": (
        "show the plan of a statement, or the Python function it was compiled to",
        (
            "EXPLAIN [ANALYZE] [VERBOSE] statement\nEXPLAIN (option [, ...]) statement\nEXPLAIN PYTHON statement\n"
            "option: {ANALYZE | VERBOSE | COSTS | SETTINGS | BUFFERS | WAL | TIMING | SUMMARY | GENERIC_PLAN} [on | off]\n"
            "        FORMAT {text | json | yaml | xml}"
        ),
    ),
}


def text_for(topic: str) -> str | None:
    """The help on a statement, on all whose names begin like `topic`, or the list; None where nothing fits."""
    wanted = " ".join(topic.upper().rstrip(";").split())
    if not wanted:
        width = max(map(len, STATEMENTS))
        lines = [f"  {name:{width}}  {summary}" for name, (summary, _) in STATEMENTS.items()]
        return "\n".join(["Statements (\\h NAME shows one):", *lines])
    found = [name for name in STATEMENTS if name.startswith(wanted)]
    found = [wanted] if wanted in STATEMENTS else found or [name for name in STATEMENTS if wanted in name.split()]
    if not found:
        return None
    return "\n\n".join(f"{name}: {STATEMENTS[name][0]}\n\n{STATEMENTS[name][1]}" for name in found)
