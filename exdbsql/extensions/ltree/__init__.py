"""Paths in a tree, and patterns for them."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

_SEARCHES: Final = ("<@", "?", "@", "@>", "~")
MANIFEST: Final = Manifest(
    __name__,
    "ltree",
    "1.2",
    "paths of labels in a tree",
    types=("ltree", "lquery", "ltxtquery"),
    functions=("index", "lca", "ltree2text", "nlevel", "subltree", "subpath", "text2ltree"),
    operators=(*_SEARCHES, *(f"^{one}" for one in _SEARCHES), "?<@", "?@", "?@>", "?~", "||"),
    operator_classes=("gist__ltree_ops", "gist_ltree_ops", "hash_ltree_ops", "ltree_ops"),
)
