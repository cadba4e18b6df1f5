"""Similarity of texts and index searches by trigrams."""

from typing import Final

from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.extensions.manifests import Manifest

THRESHOLD: Final = DeclaredSetting("pg_trgm.similarity_threshold", 0.3, (0, 1))
WORD_THRESHOLD: Final = DeclaredSetting("pg_trgm.word_similarity_threshold", 0.6, (0, 1))
STRICT_THRESHOLD: Final = DeclaredSetting("pg_trgm.strict_word_similarity_threshold", 0.5, (0, 1))

MANIFEST: Final = Manifest(
    __name__,
    "pg_trgm",
    "1.6",
    "similarity of texts and index searches by trigrams",
    functions=(
        "set_limit", "show_limit", "show_trgm", "similarity", "similarity_dist", "similarity_op",
        "strict_word_similarity", "strict_word_similarity_commutator_op", "strict_word_similarity_dist_commutator_op",
        "strict_word_similarity_dist_op", "strict_word_similarity_op", "word_similarity",
        "word_similarity_commutator_op", "word_similarity_dist_commutator_op", "word_similarity_dist_op",
        "word_similarity_op",
    ),
    operators=("%", "%>", "%>>", "<%", "<->", "<->>", "<->>>", "<<%", "<<->", "<<<->"),
    operator_classes=("gin_trgm_ops", "gist_trgm_ops"),
    settings=(THRESHOLD, WORD_THRESHOLD, STRICT_THRESHOLD),
)  # fmt: skip
