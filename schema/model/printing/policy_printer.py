"""Prints row-level security as DDL."""

from collections.abc import Iterator

from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_text
from exdbsql.schema.model.objects.access import PUBLIC
from exdbsql.schema.model.objects.policies import RowSecurity


def row_security_sql(table: str, security: RowSecurity) -> Iterator[str]:
    """The statements for the switches and the policies of a table."""
    for switch in ["ENABLE"] * security.is_enabled + ["FORCE"] * security.is_forced:
        yield f"ALTER TABLE {quote_name(table)} {switch} ROW LEVEL SECURITY"
    for policy in security.policies:
        name = f"POLICY {quote_name(policy.name)} ON {quote_name(table)}"
        clauses = {
            " AS RESTRICTIVE": not policy.is_permissive,
            f" FOR {policy.command}": policy.command != "ALL",
            f" TO {quote_names(policy.roles)}": policy.roles != (PUBLIC,),
            f" USING ({policy.using})": policy.using,
            f" WITH CHECK ({policy.check})": policy.check,
        }
        yield f"CREATE {name}{''.join(clause for clause, is_present in clauses.items() if is_present)}"
        if policy.comment is not None:
            yield f"COMMENT ON {name} IS {quote_text(policy.comment)}"
