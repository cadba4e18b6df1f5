"""The functions and casts of xml."""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.xml.syntax import Declaration, check, split
from exdbsql.extensions.xml.types import NAME, Xml
from exdbsql.schema.errors import DataError
from exdbsql.schema.memory.size_limits import checked_join
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BOOLEAN, BPCHAR, TEXT, VARCHAR, SqlType
from exdbsql.schema.values import date_style

XML: Final = SqlType(NAME)


def _is_well_formed(text: str, is_document: bool | None = None) -> bool:
    try:
        check(text, date_style.current.get().needs_xml_document if is_document is None else is_document)
    except DataError as error:
        if not error.sqlstate.startswith("22"):
            raise
        return False
    return True


def _comment(text: str) -> Xml:
    if "--" in text or text.endswith("-"):
        raise DataError("invalid XML comment", sqlstate="2200S")
    return Xml(f"<!--{text}-->")


def _concatenated(values: Sequence[Xml | None]) -> Xml | None:
    """The result has a version if all values agree on it, and a standalone attribute if all have one."""
    given = list(filter(None, values))
    if len(given) < 2:
        return next(iter(given), None)
    declarations, bodies = zip(*(split(one.text) for one in yielding(given)), strict=True)
    versions = {one.version for one in declarations}
    common = Declaration(versions.pop() if len(versions) == 1 else "", "", min(one.standalone for one in declarations))
    return Xml(checked_join("", (str(common), *bodies)))


MODULE: Final = Module(
    functions=[
        Function.by("xml_is_well_formed", (TEXT,), BOOLEAN, _is_well_formed, volatility="stable"),
        Function.by("xml_is_well_formed_content", (TEXT,), BOOLEAN, lambda text: _is_well_formed(text, False)),
        Function.by("xml_is_well_formed_document", (TEXT,), BOOLEAN, lambda text: _is_well_formed(text, True)),
        Function.by("xmlcomment", (TEXT,), XML, _comment),
        Function.by("xmlconcat2", (XML, XML), XML, lambda *pair: _concatenated(pair), strict=False, nullable=True),
    ],
    casts=[Cast(XML, t, CastContext.ASSIGNMENT, "{0}.text") for t in (TEXT, VARCHAR, BPCHAR)],
    aggregates=[Function.by("xmlagg", (XML,), XML, _concatenated)],
)
