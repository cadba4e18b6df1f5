"""Full-text search (PostgreSQL's manual, chapter 12)."""

from typing import Final

from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.extensions.manifests import Manifest


def _qualified_configuration(name: str) -> str:
    from exdbsql.extensions.text_search.configurations import qualified_name  # Every process loads this module.

    return qualified_name(name)


DEFAULT_CONFIGURATION: Final = DeclaredSetting(
    "default_text_search_config", "pg_catalog.english", check=_qualified_configuration
)
_FUNCTIONS: Final = """
array_to_tsvector get_current_ts_config json_to_tsvector jsonb_to_tsvector length numnode phraseto_tsquery
plainto_tsquery querytree setweight strip to_tsquery to_tsvector ts_debug ts_delete ts_filter ts_headline ts_lexize
ts_match_qv ts_match_tq ts_match_tt ts_match_vq ts_parse ts_rank ts_rank_cd ts_rewrite ts_stat ts_token_type
tsq_mcontained tsq_mcontains tsquery_and tsquery_not tsquery_or tsquery_phrase tsvector_concat tsvector_to_array unnest
websearch_to_tsquery
"""
MANIFEST: Final = Manifest(
    __name__,
    "text_search",
    None,
    "full-text search",
    types=("tsvector", "tsquery", "regconfig", "regdictionary"),
    functions=tuple(_FUNCTIONS.split()),
    operators=("@@", "@@@", "||", "&&", "!!", "<->", "@>", "<@"),
    operator_classes=("tsvector_ops", "tsquery_ops"),
    trigger_functions=("tsvector_update_trigger", "tsvector_update_trigger_column"),
    settings=(DEFAULT_CONFIGURATION,),
)
