"""Names the operators and overloads of extensions for a session whose search path may lack their schema."""

from collections.abc import Iterable

from exdbsql.engine.query.functions.registry import Types, folder_of
from exdbsql.schema.extensions.manifests import Manifest, listing
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.names.search_path import Names


def operator_sql(op: str, types: Types, names: Names) -> str:
    """An operator for these operand types, qualified if it belongs to an extension that is not in the search path."""
    folders = _folders(types)
    if all(t is not None and t.is_text for t in types):
        folders += [one for one in listing("operators", op) if not one.types]
    schema = _schema(folders, names)
    return f"OPERATOR({schema}{op})" if schema else op


def function_schema(name: str, types: Types, names: Names) -> str:
    """The schema and the dot for a call that means an extension's overload of a core function, if it needs them."""
    return _schema((one for one in _folders(types) if name in one.overloaded), names)


def _folders(types: Types) -> list[Manifest]:
    return [folder for t in types if t is not None and not t.is_array and (folder := folder_of(t))]


def _schema(folders: Iterable[Manifest], names: Names) -> str:
    hidden = (one for one in folders if one.name in names.extensions and not names.reaches(one, None))
    return next((f"{quote_name(names.extensions[one.name])}." for one in hidden), "")
