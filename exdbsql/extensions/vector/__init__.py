"""Vectors and exact nearest-neighbor search, with the interface of pgvector 0.8."""

from typing import Final

from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.extensions.manifests import Manifest

_TYPES: Final = ("vector", "halfvec", "sparsevec")
_OF_EACH_TYPE: Final = (
    "negative_inner_product",
    "l2_squared_distance",
    "send",
    "cmp",
    "lt",
    "le",
    "eq",
    "ne",
    "ge",
    "gt",
)

MANIFEST: Final = Manifest(
    __name__,
    "vector",
    "0.8.1",
    "vectors and exact nearest-neighbor search",
    types=_TYPES,
    functions=(
        *(f"{metric}_distance" for metric in ("l1", "l2", "cosine", "hamming", "jaccard")),
        *("inner_product", "vector_dims", "vector_norm", "l2_norm", "l2_normalize", "binary_quantize", "subvector"),
        *("avg", "sum"),
        *(f"{name}_{suffix}" for name in _TYPES for suffix in _OF_EACH_TYPE),
        *(f"{name}_{suffix}" for name in _TYPES[:2] for suffix in ("add", "sub", "mul", "concat")),
    ),
    operators=("<->", "<#>", "<=>", "<+>", "<~>", "<%>", "+", "-", "*", "||"),
    overloaded=("avg", "sum"),
    operator_classes=(
        *(f"{name}_{metric}ops" for name in _TYPES for metric in ("", "l2_", "ip_", "cosine_", "l1_")),
        *("bit_hamming_ops", "bit_jaccard_ops"),
    ),
    settings=(  # Search is exact, so none has an effect.
        DeclaredSetting("hnsw.ef_search", 40, (1, 1000)),
        DeclaredSetting("hnsw.iterative_scan", "off", choices=("off", "relaxed_order", "strict_order")),
        DeclaredSetting("hnsw.max_scan_tuples", 20_000, (1, 2**31 - 1)),
        DeclaredSetting("hnsw.scan_mem_multiplier", 1.0, (1, 1000)),
        DeclaredSetting("ivfflat.probes", 1, (1, 32_768)),
        DeclaredSetting("ivfflat.iterative_scan", "off", choices=("off", "relaxed_order")),
        DeclaredSetting("ivfflat.max_probes", 32_768, (1, 32_768)),
    ),
)
