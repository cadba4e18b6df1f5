"""Classifies statements for ``--readonly`` and for the confirmation of destructive statements.

These checks prevent mistakes and are not a security boundary: they inspect keywords without parsing. ``--readonly``
uses an allowlist, so it refuses unknown statements.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.shell.connection.words import Word, unquoted, words

_READING = "SELECT SHOW VALUES TABLE DESCRIBE LISTEN UNLISTEN"
_CONTROL = "BEGIN START COMMIT END ROLLBACK ABORT SAVEPOINT RELEASE SET RESET DISCARD DECLARE FETCH MOVE CLOSE"
_MAY_PASS = frozenset((*_READING.split(), *_CONTROL.split()))
_WRITING = frozenset(["INSERT", "UPDATE", "DELETE", "MERGE", "CREATE", "DROP", "ALTER", "TRUNCATE"])


def refuse_writing(sql: str) -> None:
    """Let reading statements pass.

    Raises:
        OperationalError: 25006, the statement may write.
    """
    if only_reads(sql):
        return
    first = next((word.upper for word in words(sql)), "")
    raise OperationalError(
        f"{first} is refused: this shell was started with --readonly",
        sqlstate=states.READ_ONLY_SQL_TRANSACTION,
        hint="start the shell without --readonly to write",
    )


def only_reads(sql: str) -> bool:
    """Whether the statement changes no rows and no tables, judged by its words; in doubt, no."""
    names = [word.upper for word in words(sql) if word.kind == "name"]
    first = names[0] if names else ""
    if first == "COPY":
        return "TO" in names and not _WRITING.intersection(names) and "STDOUT" in names
    return not first or first in _MAY_PASS or (first in ("WITH", "EXPLAIN") and not _WRITING.intersection(names))


def question_before(sql: str, *, in_transaction: bool = False) -> str | None:
    """The question to ask a person before `sql` runs, or None for a statement that needs none.

    Args:
        sql: the statement.
        in_transaction: whether a transaction is open, which ROLLBACK undoes.
    """
    tokens = list(words(sql))
    first = tokens[0].upper if tokens else ""
    if first == "DROP" and len(tokens) > 2:
        names = ", ".join(_names_dropped(tokens))
        undone = "ROLLBACK undoes this, COMMIT makes it final" if in_transaction else "this cannot be undone"
        return f"DROP {tokens[1].upper} {names}: {undone}."
    if first == "TRUNCATE":
        return "TRUNCATE removes every row."
    if [word.upper for word in tokens[:4]] == ["ALTER", "CLUSTER", "FORCE", "RECOVERY"]:
        return "FORCE RECOVERY continues without the other nodes: commits that only they have are lost."
    if [word.upper for word in tokens[:4]] == ["ALTER", "CLUSTER", "REMOVE", "NODE"] and len(tokens) > 4:
        return f"Node {tokens[4].text} will be removed from the cluster. Do this only if it will not return."
    if first in ("UPDATE", "DELETE") and not any(word.upper == "WHERE" for word in _outermost(tokens)):
        what = "changes" if first == "UPDATE" else "removes"
        return f"{first} without WHERE {what} every row of {_table_named(tokens)}."
    return None


def _outermost(tokens: Iterable[Word]) -> Iterator[Word]:
    """The names outside parentheses. A WHERE in a subquery does not restrict the statement."""
    depth = 0
    for word in tokens:
        depth += {"(": 1, ")": -1}.get(word.text, 0)
        if depth == 0 and word.kind in ("name", "quoted"):
            yield word


def _names_dropped(tokens: Sequence[Word]) -> list[str]:
    names = _outermost(takewhile(lambda word: word.upper != "ON", tokens[2:]))
    return [unquoted(word) for word in names if word.upper not in ("IF", "EXISTS", "CASCADE", "RESTRICT")]


def _table_named(tokens: Sequence[Word]) -> str:
    skipped = {"FROM", "ONLY"}
    names = (unquoted(w) for w in tokens[1:] if w.kind in ("name", "quoted") and w.upper not in skipped)
    return next(names, "the table")
