"""The geometric types other than point and box (PostgreSQL's manual, sections 8.8 and 9.11)."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "shapes",
    None,
    "lines, paths, polygons and circles",
    types=("circle", "line", "lseg", "path", "polygon"),
    functions=(
        "area", "box", "center", "circle", "diagonal", "diameter", "isclosed", "ishorizontal", "isopen", "isparallel",
        "isperp", "isvertical", "length", "line", "lseg", "npoints", "path", "pclose", "point", "polygon", "popen",
        "radius",
    ),
    operators=(
        "+", "-", "*", "/", "#", "##", "@@", "@-@", "<->", "@>", "<@", "&&", "<<", ">>", "&<", "&>", "<<|", "|>>",
        "&<|", "|&>", "?#", "?-", "?|", "?-|", "?||", "~=", "=", "<>", "<", "<=", ">", ">=",
    ),
    operator_classes=("circle_ops", "poly_ops"),
    oid_count=200,
    needs_typed_operand=True,
)  # fmt: skip
