"""Definitions of event triggers."""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import bare_name, schema_of, split_name, stored_schema
from exdbsql.schema.model.objects.triggers import FIRING_WORDS, Firing

EVENTS: Final = ("ddl_command_start", "sql_drop", "ddl_command_end")


class EventTrigger(NamedTuple):
    """The result of CREATE EVENT TRIGGER. Like a publication, it has a stored name in pg_catalog of its database.

    Attributes:
        function: the stored name of its function.
        tags: the command tags of its WHEN, in upper case. Without tags, it fires for all commands.
    """

    name: str
    event: str
    function: str
    tags: tuple[str, ...] = ()
    firing: Firing = "origin"
    comment: str | None = None


def event_trigger_terms(name: str, one: EventTrigger) -> list[tuple[str, str]]:
    """What an event trigger depends on."""
    return [("schema", schema_of(name)), ("database", split_name(name)[0]), ("routine", one.function)]


def event_trigger_sql(one: EventTrigger, spelled: Callable[[str], str] = str) -> Iterator[str]:
    """The statements that create an event trigger. `spelled` gets its name, which has no schema."""
    name = f"EVENT TRIGGER {quote_name(spelled(stored_schema(split_name(one.name)[0], bare_name(one.name))))}"
    condition = f" WHEN TAG IN ({', '.join(map(quote_text, one.tags))})" * bool(one.tags)
    yield f"CREATE {name} ON {one.event}{condition} EXECUTE FUNCTION {quote_name(one.function)}();"
    if one.firing != "origin":
        yield f"ALTER {name} {' '.join(FIRING_WORDS[one.firing]).upper()};"
    if one.comment:
        yield f"COMMENT ON {name} IS {quote_text(one.comment)};"
