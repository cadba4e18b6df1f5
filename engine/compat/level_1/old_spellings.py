"""Rewrites the tokens of spellings that only the releases accepted. The new tokens keep the offsets of the old ones."""

from exdbsql.schema.base.tokens import Token


def in_current_spelling(tokens: list[Token]) -> list[Token]:
    """The tokens in the current grammar."""
    return _without_extra_keywords(tokens)


def closing(tokens: list[Token], at: int) -> int:
    """The index of the token that closes the bracket at `at`, or `at` for another token."""
    depth = 0
    for index in range(at, len(tokens)):
        depth += tokens[index].is_symbol("(", "[") - tokens[index].is_symbol(")", "]")
        if depth <= 0:
            return index
    return len(tokens) - 1


def _without_extra_keywords(tokens: list[Token]) -> list[Token]:
    """``ASC DESC`` is descending, and a bare ``OUTER JOIN`` is an inner join."""

    def is_extra(at: int, token: Token) -> bool:
        following = tokens[at + 1 : at + 2]
        if token.is_word("asc", "desc"):
            return any(one.is_word("desc") for one in following)
        is_outer = token.is_word("outer") and any(one.is_word("join") for one in following)
        return is_outer and not tokens[at - 1].is_word("left", "right", "full")

    return [token for at, token in enumerate(tokens) if not is_extra(at, token)]
