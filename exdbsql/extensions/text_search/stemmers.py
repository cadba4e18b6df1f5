"""The Snowball stemmers of PostgreSQL 15, from the library snowballstemmer.

Releases of the library stem some words differently, and no sample of words can prove two algorithms equal. A stemmer is
therefore used only if its source has the recorded fingerprint. The stemmer's class is used directly, because the
library's own lookup prefers PyStemmer, which may have other algorithms.
"""

import hashlib
import re
from collections.abc import Callable
from functools import cache
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec
from typing import Any, Final

_LIBRARY: Final = "snowballstemmer"
_RELEASE: Final = "2.2.0"
_ENGLISH_ENDINGS: Final = (*"eilsy", "ed", "ing", "er", "ator", "ic", "ant", "ent", "ism", "ion")
"""Each suffix and exception of the English algorithm ends with one of these, unless it has an apostrophe."""
_COMMENT: Final = re.compile(r"^#.*\n", re.MULTILINE)

FINGERPRINTS: Final = {
    "arabic": "c1e987eaa878cf0a", "armenian": "9f6fdc47890315e5", "basque": "a6b126f2fcf0beb5",
    "catalan": "09daed05be9e2ba6", "danish": "49cf942c83032518", "dutch": "2557d9d553bc2180",
    "english": "cbaf6db6f4864c37", "finnish": "b32aa24d29d0ace2", "french": "8f83bb48cc982a01",
    "german": "e5c2c7d6828d5b85", "greek": "19813109caee2615", "hindi": "74d1ac9c96ab0070",
    "hungarian": "2593b7b33f5734d1", "indonesian": "9d0e4ea6070deb78", "irish": "c4f87b04d6a71ef0",
    "italian": "bc0afc59ab888753", "lithuanian": "3bdc282cbce10a81", "nepali": "dec5deadfb8cff2d",
    "norwegian": "f279d4552eeaa0ac", "portuguese": "0985403960444688", "romanian": "90a3d9bd02e01d42",
    "russian": "b3844524e3c12e75", "serbian": "4991b78a5557c9a2", "spanish": "3899701f43141c4b",
    "swedish": "664e8b9481226e7c", "tamil": "de2afc4bd4c9b3aa", "turkish": "00450429e2c2d55a",
    "yiddish": "fd831516b8f1e98f",
}  # fmt: skip
"""By language, in the order of the OIDs."""


def _source(module: str) -> str:
    """The source of one of the library's modules, or "". Nothing is imported."""
    package = find_spec(_LIBRARY)
    spec = package and PathFinder.find_spec(f"{_LIBRARY}.{module}", package.submodule_search_locations or [])
    loader: Any = spec and spec.loader
    return (spec and loader.get_source(spec.name)) or ""


def fingerprint(language: str) -> str:
    """Identify the installed code that stems a language. The comments that name the release do not count."""
    source = "".join(map(_source, (f"{language}_stemmer", "basestemmer", "among")))
    return hashlib.sha256(_COMMENT.sub("", source).encode()).hexdigest()[:16]


@cache
def stemmer(language: str) -> Callable[[str], str]:
    """A thread-safe stemmer. Raises ImportError if the library has another algorithm.

    An SQL error would abort a log entry on this node alone. An ImportError stops the node instead.
    """
    if fingerprint(language) != FINGERPRINTS[language]:
        raise ImportError(
            f"text search needs the {language} stemmer of {_LIBRARY} {_RELEASE}, because other releases produce other "
            f"lexemes; run: pip install {_LIBRARY}=={_RELEASE}",
            name=_LIBRARY,
        )
    algorithm = getattr(import_module(f"{_LIBRARY}.{language}_stemmer"), f"{language.title()}Stemmer")

    def stem(word: str) -> str:
        if language == "english" and word.islower() and "'" not in word and not word.endswith(_ENGLISH_ENDINGS):
            return word  # The library needs a hundred times as long to find that no rule applies.
        return str(algorithm().stemWord(word))

    return stem
