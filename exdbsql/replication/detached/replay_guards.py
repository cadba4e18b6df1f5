"""Keeps a saved script from repeating the work of triggers and foreign key actions, whose rows it already contains.

Such a script runs in one transaction with ``session_replication_role = replica``, which needs a superuser. That setting
also skips the checks of foreign keys, so the script checks them before it commits. Other scripts stay plain.
"""

from collections.abc import Iterable, Iterator, Sequence

from exdbsql.replication.detached.replay_order import Change
from exdbsql.schema.lexer.identifiers import quote_name, quote_stored, quote_text
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ONLY_CHECKS, ForeignKey, Table


def without_side_effects(
    statements: Iterable[str], changes: Sequence[Change], dictionary: Dictionary, *, is_ordered: bool = True
) -> Iterator[str]:
    """The `statements`, between those that suspend triggers and foreign key actions if any would run.

    Args:
        changes: at least one change of each table and kind.
        is_ordered: whether the order of the statements satisfies the foreign keys.
    """
    names = sorted({table.name for table, _, _ in changes if table.name in dictionary.tables})
    replaced = sorted({table.name for table, before, _ in changes if before is not None})
    incoming = [reference for name in replaced for reference in dictionary.referencing(name)]
    triggers = [one for name in names for one in dictionary.triggers.get(name, ()) if one.firing != "disabled"]
    outgoing = [(table, key) for table in map(dictionary.table, names) for key in table.foreign_keys]
    has_effects = triggers or any({key.on_delete, key.on_update} - ONLY_CHECKS for _, key in incoming)
    if not has_effects and (is_ordered or not (incoming or outgoing)):
        yield from statements
        return
    firing = [
        (quote_stored(t.relation), quote_name(t.name), t.firing.upper()) for t in triggers if t.firing != "origin"
    ]
    yield "BEGIN;"
    yield "SET LOCAL session_replication_role = replica;"
    yield from (f"ALTER TABLE {table} DISABLE TRIGGER {name};" for table, name, _ in firing)
    yield from statements
    yield from dict.fromkeys(_check(child, key) for child, key in (*outgoing, *incoming) if key.is_valid)
    yield from (f"ALTER TABLE {table} ENABLE {mode} TRIGGER {name};" for table, name, mode in firing)
    yield "COMMIT;"


def _check(child: Table, key: ForeignKey) -> str:
    """The statement that raises 23503 if a row lacks its parent."""
    pairs = list(zip(map(quote_name, key.columns), map(quote_name, key.parent_columns), strict=True))
    is_set = " AND ".join(f"c.{column} IS NOT NULL" for column, _ in pairs)
    is_parent = " AND ".join(f"p.{referenced} = c.{column}" for column, referenced in pairs)
    parents = f"SELECT 1 FROM {quote_stored(key.parent)} p WHERE {is_parent}"
    orphans = f"SELECT 1 FROM {quote_stored(child.name)} c WHERE {is_set} AND NOT EXISTS ({parents})"
    message = quote_text(f'table "{bare_name(child.name)}" violates foreign key constraint "{bare_name(key.name)}"')
    body = f"BEGIN IF EXISTS ({orphans}) THEN RAISE foreign_key_violation USING MESSAGE = {message}; END IF; END"
    return f"DO {quote_text(body)};"
