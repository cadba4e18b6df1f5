"""Fields in COPY's text format. They contain no tab or line end, so a column can be processed as one string."""

from collections.abc import Iterable, Sequence

from exdbsql.shell.importing.copy_text import NULL, escape
from exdbsql.shell.importing.steps import Chunk


def to_fields(texts: Sequence[str | None]) -> list[str]:
    """The fields for a column of texts."""
    joined = "".join(filter(None, texts))
    if escape(joined) == joined:
        return [NULL if text is None else text for text in texts]
    return [NULL if text is None else escape(text) for text in texts]


def array_element(text: str | None) -> str:
    """A text as it stands in an array literal."""
    return "NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def split_records(records: Sequence[str], width: int) -> list[list[str]]:
    """The columns of one or more records that have `width` fields each."""
    fields = "\t".join(records).split("\t")
    return [fields[at::width] for at in range(width)]


def join_records(records: Sequence[str]) -> Chunk:
    """The chunk of some records."""
    return Chunk("\n".join([*records, ""]).encode(), len(records))


def join_columns(columns: Iterable[Sequence[str]]) -> Chunk:
    """The chunk of some columns."""
    return join_records(list(map("\t".join, zip(*columns, strict=True))))
