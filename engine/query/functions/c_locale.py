"""The forms that the functions of case and patterns have in the locale C and under an ICU collation.

In the locale C, only ASCII has letters and classes. ICU has its own words and classes.
"""

import re
from dataclasses import replace
from typing import Final

from exdbsql.engine.query.ir.expressions import Call
from exdbsql.schema.versioning.overrides import overridable

_CASE_TEMPLATES: Final = {
    "lower_case({0})": "ascii_lower({0})",
    "upper_case({0})": "ascii_upper({0})",
    "initcap({0})": "ascii_initcap({0})",
}
_PATTERN_FUNCTIONS: Final = ("ilike", "regexp_", "similar_to", "substring")
"""The beginnings of the names of the operations whose second argument can be a pattern."""


def depends_on_locale(call: Call) -> bool:
    """Whether a built-in function converts case, or matches a pattern that can have classes or ignore case."""
    return call.template in _CASE_TEMPLATES or _matches_pattern(call)


def was_corrected(call: Call) -> bool:
    """Whether stored rows may have had another result of a call, because it matches a pattern or has another locale."""
    return call.template in _CASE_TEMPLATES.values() or call.template.startswith("icu_") or _matches_pattern(call)


def _matches_pattern(call: Call) -> bool:
    if not call.name.lower().startswith(_PATTERN_FUNCTIONS) or call.name == "similar_to_escape":
        return False
    if call.name == "substring" and len(call.args) == 3:  # With SIMILAR, PostgreSQL uses the default collation.
        return False
    pattern = call.args[1].type if len(call.args) > 1 else None
    return pattern is not None and (pattern.element or pattern).is_text


@overridable
def under_c_locale(call: Call) -> Call:
    """The form of a call for which `depends_on_locale` holds. Its arguments stay, because indexes examine them."""
    return replace(call, template=_CASE_TEMPLATES.get(call.template) or with_pattern_in("c", call.template))


@overridable
def under_icu(call: Call, rule: str) -> Call:
    """The form of `initcap` or of a regular expression under the rule of an ICU collation."""
    if call.template == "initcap({0})":
        return replace(call, template=f"icu_initcap({{0}}, {bool(re.match('nl[-_ ]', rule))})")
    return replace(call, template=with_pattern_in("icu", call.template))


def with_pattern_in(locale: str, template: str) -> str:
    """The template of a match in "c" or "icu". A domain's check has its locale before it joins a statement."""
    return template if "_locale({1})" in template else template.replace("{1}", f"in_{locale}_locale({{1}})")
