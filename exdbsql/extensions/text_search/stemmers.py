"""The Snowball stemmers of PostgreSQL 15, from the library snowballstemmer.

Release 2.2 has PostgreSQL's algorithms, and later ones stem some words differently. The stemmer's class is used
directly, because the library's own lookup prefers PyStemmer, which may have other algorithms.

A missing library raises ImportError, which passes through stored expressions and handlers. A session reports 58000.
"""

import hashlib
import logging
import re
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec
from typing import Any, Final

from exdbsql.schema.files.loads import cached_load, exposing_shortage
from exdbsql.schema.versioning.outside_data import note_library

_LIBRARY: Final = "snowballstemmer"
ENGLISH_2_2: Final = "cbaf6db6f4864c37"
"""The `fingerprint` of the English algorithm of release 2.2."""
_ENGLISH_ENDINGS: Final = (*"eilsy", "ed", "ing", "er", "ator", "ic", "ant", "ent", "ism", "ion")
"""Each suffix and exception of that algorithm ends with one of these, unless it has an apostrophe."""
_COMMENT: Final = re.compile(r"^#.*\n", re.MULTILINE)

LANGUAGES: Final = (
    *("arabic", "armenian", "basque", "catalan", "danish", "dutch", "english"),
    *("finnish", "french", "german", "greek", "hindi", "hungarian", "indonesian"),
    *("irish", "italian", "lithuanian", "nepali", "norwegian", "portuguese", "romanian"),
    *("russian", "serbian", "spanish", "swedish", "tamil", "turkish", "yiddish"),
)
"""In the order of the OIDs."""


def _source(module: str) -> str:
    """The source of one of the library's modules, or "". Nothing is imported."""
    package = find_spec(_LIBRARY)
    spec = package and PathFinder.find_spec(f"{_LIBRARY}.{module}", package.submodule_search_locations or [])
    loader: Any = spec and spec.loader
    with exposing_shortage():
        return (spec and loader.get_source(spec.name)) or ""


def fingerprint(language: str) -> str:
    """Identify the installed code that stems a language. The comments that name the release do not count."""
    source = "".join(map(_source, (f"{language}_stemmer", "basestemmer", "among")))
    return hashlib.sha256(_COMMENT.sub("", source).encode()).hexdigest()[:16]


@cached_load
def stemmer(language: str) -> Callable[[str], str]:
    """A thread-safe stemmer."""
    note_library(_LIBRARY)
    if fingerprint("english") != ENGLISH_2_2:
        logging.getLogger("exdbsql").info(
            "the %s stemmer is not that of snowballstemmer 2.2 and PostgreSQL 15. A few words do not match tsvector "
            "values that were computed with those. Compute such values again, or install snowballstemmer==2.2.0.",
            language,
        )
    if language == "dutch" and _source("dutch_porter_stemmer"):  # Release 3 gave the name to another algorithm.
        language = "dutch_porter"
    algorithm = getattr(import_module(f"{_LIBRARY}.{language}_stemmer"), f"{language.title().replace('_', '')}Stemmer")
    has_endings = language == "english" and fingerprint(language) == ENGLISH_2_2

    def stem(word: str) -> str:
        if has_endings and word.islower() and "'" not in word and not word.endswith(_ENGLISH_ENDINGS):
            return word  # The library needs a hundred times as long to find that no rule applies.
        return str(algorithm().stemWord(word))

    return stem
