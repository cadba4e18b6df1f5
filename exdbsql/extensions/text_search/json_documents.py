"""Vectors and headlines of JSON documents. A jsonb value is read from its text, which has the keys in order."""

import json
import re
from collections.abc import Iterator
from typing import Final

from exdbsql.extensions.text_search.configurations import Configuration
from exdbsql.extensions.text_search.documents import texts_to_tsvector
from exdbsql.extensions.text_search.headline import headline
from exdbsql.extensions.text_search.tsquery import TsQuery
from exdbsql.extensions.text_search.tsvector import TsVector
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.json_text import check_text, write
from exdbsql.schema.values.jsonb import Jsonb

_STRING: Final = r'"(?>[^"\\]|\\.)*+"'
_TOKEN: Final = re.compile(
    rf"(?P<key>{_STRING})(?=\s*:)|(?P<string>{_STRING})|(?P<numeric>[-\d][-+.\deE]*)|(?P<boolean>true|false)|\S"
)
_KINDS: Final = frozenset(_TOKEN.groupindex)


def _tokens(document: Jsonb | str) -> Iterator[tuple[str | None, str]]:
    for token in _TOKEN.finditer(document if isinstance(document, str) else write(document.root)):
        yield token.lastgroup, check_text(json.loads(token[0])) if token[0][0] == '"' else token[0]


def _kinds(selection: Jsonb) -> frozenset[str]:
    names = selection.root if isinstance(selection.root, list) else [selection.root]
    if not all(isinstance(name, str) and name.lower() in (*_KINDS, "all") for name in names):
        raise invalid_argument(
            "wrong flag in flag array", hint='Possible values are: "string", "numeric", "boolean", "key", and "all".'
        )
    kinds = frozenset(map(str.lower, names))
    return _KINDS if "all" in kinds else kinds


def json_to_tsvector(configuration: Configuration, document: Jsonb | str, selection: Jsonb | None = None) -> TsVector:
    """The vector of the strings in a document, or of the selected kinds of items."""
    kinds = {"string"} if selection is None else _kinds(selection)
    return texts_to_tsvector(
        configuration, (text for kind, text in yielding(_tokens(document)) if kind in kinds), separate=True
    )


def json_headline(
    configuration: Configuration, document: Jsonb | str, query: TsQuery, options: str = ""
) -> Jsonb | str:
    """The document with each string replaced by its headline."""
    changed = "".join(
        write(headline(configuration, text, query, options))
        if kind == "string"
        else write(text)
        if kind == "key"
        else text
        for kind, text in yielding(_tokens(document))
    )
    return changed if isinstance(document, str) else Jsonb.parse(changed)
