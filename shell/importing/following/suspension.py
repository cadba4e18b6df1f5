"""Turns off the target's definitions that would keep it from storing the source's rows, until the move ends.

The source has checked each row once. A check that depends on more than the row can give another result in the target,
which gets the rows later and in another order. A NOT VALID domain has old values, which the source copies unchecked.
"""

from collections.abc import Iterable
from typing import Final

from exdbsql.shell.importing.following.move import Move, Say
from exdbsql.shell.importing.steps import Name
from exdbsql.shell.importing.translation.names import literal, qualified, quote

# An OID from 16384 on is that of a user's function, which can read tables even if it is declared IMMUTABLE.
_UNREPEATABLE_CHECKS: Final = r"""
    SELECT contypid <> 0, nspname, coalesce(relname, typname), conname, convalidated, coalesce(is_volatile, false)
    FROM pg_constraint JOIN pg_namespace n ON n.oid = connamespace
        LEFT JOIN pg_class c ON c.oid = conrelid LEFT JOIN pg_type t ON t.oid = contypid,
        LATERAL (SELECT bool_or(provolatile <> 'i' OR oid >= 16384), bool_or(provolatile = 'v') FROM pg_proc
            WHERE oid IN (SELECT id[1]::oid FROM regexp_matches(conbin::text, 'funcid (\d+)', 'g') id)
        ) calls (is_open, is_volatile)
    WHERE contype = 'c' AND coninhcount = 0 AND nspname NOT IN ('pg_catalog', 'information_schema')
        AND (is_open OR conbin::text ~ 'SQLVALUEFUNCTION|COERCEVIAIO' OR (contypid <> 0 AND NOT convalidated))
    ORDER BY 2, 3, 4"""


def suspend_checks(move: Move, say: Say) -> None:
    """Drops those of the source's unrepeatable checks that the target has by now."""
    target = move.target
    for is_domain, schema, owner, name, is_valid, is_volatile in move.source.query(_UNREPEATABLE_CHECKS):
        kind, column, find = ("DOMAIN", "contypid", "to_regtype") if is_domain else ("TABLE", "conrelid", "to_regclass")
        owner, where = qualified(Name(schema, owner)), f"conname = {literal(name)}"
        alter, constraint = f"ALTER {kind} {owner}", f"CONSTRAINT {quote(name)}"
        for text, comment in target.query(
            "SELECT pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint') FROM pg_constraint "
            f"WHERE {column} = {find}({literal(owner)})::oid AND {where}"
        ):
            drop, add = (
                f"{alter} DROP {constraint}",
                f"{alter} ADD {constraint} {text.removesuffix(' NOT VALID')} NOT VALID",
            )
            if target.attempt(drop, add, drop):
                continue  # The domain of a composite type's field could not get its check back.
            undo = [add, *([f"COMMENT ON {constraint} ON {owner} IS {literal(comment)}"] if comment else [])]
            move.store("undo", dict.fromkeys(undo, drop))
            subject = f"check {quote(name)} of {kind.lower()} {owner}"
            if is_valid and not is_volatile:  # A volatile function could write, after the rows have been compared.
                move.store("validation", {f"{alter} VALIDATE {constraint}": subject})
            later = " It then stays NOT VALID, because it calls a volatile function." * (is_valid and is_volatile)
            say(f"The target gets {subject} when the move ends.{later}")


def suspend_triggers_and_identities(move: Move, tables: Iterable[Name]) -> None:
    """Disables the triggers that fire in a replica, and lets identity columns take the source's values."""
    target = move.target
    rows = target.query(
        "SELECT tgrelid, tgname, CASE tgenabled WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END FROM pg_trigger "
        "WHERE tgenabled IN ('A', 'R') AND NOT tgisinternal "
        "UNION ALL SELECT attrelid, attname, NULL FROM pg_attribute WHERE attidentity = 'a'"
    )
    names = {target.oid(table): qualified(table) for table in tables} if rows else {}
    for oid, name, firing in rows:
        if oid in names:
            alter, name = f"ALTER TABLE ONLY {names[oid]}", quote(name)
            if firing:
                sql, undo = f"{alter} DISABLE TRIGGER {name}", f"{alter} ENABLE {firing} TRIGGER {name}"
            else:
                sql, undo = (f"{alter} ALTER {name} SET GENERATED {when}" for when in ("BY DEFAULT", "ALWAYS"))
            target.query(sql)
            move.store("undo", {undo: sql})
