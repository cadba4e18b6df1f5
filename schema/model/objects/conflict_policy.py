"""The parameter ``on_conflict`` of a DISTRIBUTED table."""

from typing import Final, Literal

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, invalid_option
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class ConflictPolicy:
    """How an exchange resolves concurrent changes of a row. Only the rule "greatest" has a column."""

    rule: Literal["error", "newest", "newest_column", "greatest"]
    column: str | None = None

    @property
    def uses_clock(self) -> bool:
        """Whether the counter of a change's dot is its time."""
        return self.rule in ("newest", "newest_column")

    def __str__(self) -> str:
        return self.rule if self.column is None else f"{self.rule}({quote_name(self.column)})"


NO_POLICY: Final = ConflictPolicy("error")
NEWEST_WINS: Final = ConflictPolicy("newest")
NEWEST_COLUMN_WINS: Final = ConflictPolicy("newest_column")


def parse_policy(text: str) -> ConflictPolicy:
    """Read the value of the parameter. Raises ProgrammingError 22023."""
    match [(token.kind, token.value) for token in scan(text)]:
        case [(TokenKind.WORD, "error")]:
            return NO_POLICY
        case [(TokenKind.WORD, "newest")]:
            return NEWEST_WINS
        case [(TokenKind.WORD, "newest_column")]:
            return NEWEST_COLUMN_WINS
        case [
            (TokenKind.WORD, "greatest"),
            (TokenKind.SYMBOL, "("),
            (TokenKind.WORD | TokenKind.QUOTED_NAME, column),
            (TokenKind.SYMBOL, ")"),
        ]:
            return ConflictPolicy("greatest", column)
    raise invalid_option(
        f'invalid value for option "on_conflict": {text}',
        detail="Valid values are 'error', 'newest', 'newest_column', and 'greatest(column)'.",
    )


def not_distributed(parameter: str = "on_conflict") -> ProgrammingError:
    """The error for a conflict parameter on another kind of relation."""
    message = f'parameter "{parameter}" applies only to DISTRIBUTED tables'
    return ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
