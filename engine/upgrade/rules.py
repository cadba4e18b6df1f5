"""The rules of each feature level."""

from typing import Final

from exdbsql.engine.query.semantics.collation_derivation import with_collation
from exdbsql.engine.upgrade.level_0 import binding as binding_0
from exdbsql.engine.upgrade.level_0 import syntax, values
from exdbsql.engine.upgrade.level_1 import (
    arrays,
    binding,
    cascades,
    changes,
    dates,
    ddl_check,
    documents,
    grammar,
    numbers,
    patterns,
    privileges,
    renames,
    texts,
)
from exdbsql.engine.upgrade.replacements import LEVEL_0, LEVEL_1
from exdbsql.schema.versioning.overrides import Overrides, register_fallback

MODULES: Final = (
    arrays,
    binding,
    cascades,
    changes,
    dates,
    ddl_check,
    documents,
    grammar,
    numbers,
    patterns,
    privileges,
    renames,
    texts,
    binding_0,
    syntax,
    values,
)
"""Importing these registers their replacements."""

LEVEL_0_RULES: Final = LEVEL_0.overrides(LEVEL_1.overrides())
LEVEL_1_RULES: Final = LEVEL_1.overrides(fallback=LEVEL_0_RULES)

# Releases up to 0.5.0 ignored code point collations as level 1 did, also in text that level 1 cannot bind.
register_fallback(Overrides({with_collation: LEVEL_1_RULES.functions[with_collation]}, LEVEL_1_RULES))
