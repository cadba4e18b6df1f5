"""The domains of ``information_schema``. All databases share them, and no dictionary has them as entries."""

from collections.abc import Sequence
from typing import Final

from exdbsql.schema.lexer.stored_names import split_name, stored_name
from exdbsql.schema.types.domain_types import Domain, DomainCheck
from exdbsql.schema.types.sql_types import INTEGER, NAME, TIMESTAMPTZ, VARCHAR, SqlType, varchar

_SCHEMA: Final = "information_schema"


def _domain(name: str, base: SqlType, *checks: DomainCheck, default: str | None = None) -> tuple[str, Domain]:
    return name, Domain(stored_name("", _SCHEMA, name), base=base, checks=checks, default=default)


STANDARD_DOMAINS: Final = dict(
    (
        _domain("cardinal_number", INTEGER, DomainCheck("cardinal_number_domain_check", "value >= 0")),
        _domain("character_data", VARCHAR),
        _domain("sql_identifier", NAME),
        _domain("time_stamp", SqlType(TIMESTAMPTZ.name, precision=2), default="CURRENT_TIMESTAMP(2)"),
        _domain("yes_or_no", varchar(3), DomainCheck("yes_or_no_check", "value IN ('YES', 'NO')")),
    )
)
STANDARD_DOMAIN_OIDS: Final = {
    one.name: (13011 + 2 * at, 13010 + 2 * at) for at, one in enumerate(STANDARD_DOMAINS.values())
}
"""The OIDs of each domain and of its array type, by stored name."""
STANDARD_DOMAIN_NAMES: Final = {oid: name for name, pair in STANDARD_DOMAIN_OIDS.items() for oid in pair}


def standard_domain(parts: Sequence[str]) -> Domain | None:
    """The domain that a qualified name, or a stored name in any database, means."""
    schema, name = parts[-2:] if len(parts) > 1 else split_name(parts[0])[1:]
    return STANDARD_DOMAINS.get(name) if schema == _SCHEMA else None
