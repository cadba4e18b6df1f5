"""Event triggers. They log the commands of a program, so each must fire once, also after a conflict."""

from ..generator import feature, listed

TAGS = ["CREATE TABLE", "ALTER TABLE", "DROP TABLE", "CREATE INDEX", "CREATE VIEW", "DROP VIEW", "COMMENT", "GRANT"]
BODY = "BEGIN PERFORM set_config('program.ddl', concat(current_setting('program.ddl', true), tg_tag, ';'), false); END"
LOGGED = "SELECT coalesce(current_setting('program.ddl', true), '')"


@feature(0.2)
def create_event_trigger(g):
    function, tags = g.name("f"), listed(f"'{tag}'" for tag in g.some(TAGS, 4))
    event = g.choice(["ddl_command_start", "ddl_command_end"])
    yield f"CREATE FUNCTION public.{function}() RETURNS event_trigger LANGUAGE plpgsql AS $${BODY}$$"
    yield f"CREATE EVENT TRIGGER {g.name('e')} ON {event} WHEN TAG IN ({tags}) EXECUTE FUNCTION public.{function}()"


@feature(0.3)
def change_event_trigger(g):
    [name] = g.lookup("SELECT evtname FROM pg_event_trigger")
    change = g.choice(["DISABLE", "ENABLE", "ENABLE ALWAYS", f"RENAME TO {g.name('e')}"])
    yield LOGGED
    yield f"DROP EVENT TRIGGER {name}" if g.chance(0.3) else f"ALTER EVENT TRIGGER {name} {change}"
