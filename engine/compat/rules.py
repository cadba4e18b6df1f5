"""The rules of each feature level."""

from typing import Final

from exdbsql.engine.compat import startup_binding, startup_texts
from exdbsql.engine.compat.level import LEVEL_0, LEVEL_1, STARTUP
from exdbsql.engine.compat.level_0 import binding as binding_0
from exdbsql.engine.compat.level_0 import syntax, values
from exdbsql.engine.compat.level_1 import (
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
from exdbsql.engine.ddl.alterations import conversion_style
from exdbsql.schema.ddl.parser import read_ddl
from exdbsql.schema.versioning.overrides import Overrides, register_fallback

MODULES: Final = (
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
    startup_binding,
    startup_texts,
)
"""Importing these registers their replacements."""

LEVEL_0_RULES: Final = LEVEL_0.overrides(LEVEL_1.overrides())
LEVEL_1_RULES: Final = LEVEL_1.overrides(fallback=LEVEL_0_RULES)
STARTUP_RULES: Final = Overrides(
    {one: old for one, old in LEVEL_1_RULES.functions.items() if one is not conversion_style}, LEVEL_0_RULES
)
"""The rules of level 1 for a start-up script, which converts its rows under its own settings."""
STARTUP_SPELLINGS: Final = STARTUP.overrides()
"""They apply to every start-up schema, with or without the rules of level 1."""
PUBLISHER_SPELLINGS: Final = Overrides(
    {one: old for one, old in STARTUP_SPELLINGS.functions.items() if one is not read_ddl}
)
"""No release loaded a start-up schema that creates a publication, so there no clause is skipped."""

register_fallback(LEVEL_1_RULES)
