"""The replacement of each character, as in PostgreSQL 15.

Replacements follow from the decompositions and names of characters, which Unicode never changes. All listed characters
exist in Unicode 14, so the result does not depend on the version of Python.
"""

import re
import unicodedata
from functools import cache
from typing import Final

from exdbsql.schema.values.word_characters import code_ranges

_REPLACED: Final = """
a1 a9 ab ad-ae b1 bb-183 187-18c 190-193 195-19a 19d-19e 1a0-1a5 1ab-1b0 1b2-1b6 1c4-1dc 1de-1e1 1e4-1ed 1f0-1f5 1f8-1fb
200-21b 21e-21f 221 224-240 243-244 246-249 24c-24f 253 255-257 25b 25f-262 266-268 26a-26d 271-274 276 27c-27e 280 282
288-289 28b 28f-291 299 29b-29d 29f-2a0 2a3 2a5-2a6 2aa-2ab 2b9-2bd 2c2-2c4 2c6 2c8 2cb 2d0 2d6-2d7 2dc 300-362 386
388-38a 38c 38e-390 3aa-3b0 3ca-3ce 401 451 1d00-1d01 1d03-1d07 1d0a-1d0d 1d0f 1d18 1d1b-1d1c 1d20-1d22 1d6b-1d76
1d7a-1d7b 1d7d-1d7e 1d80-1d8a 1d8c-1d8f 1d91-1d93 1d96 1d99 1e00-1e9a 1e9c-1e9e 1ea0-1f15 1f18-1f1d 1f20-1f45 1f48-1f4d
1f50-1f57 1f59 1f5b 1f5d 1f5f-1f70 1f72 1f74 1f76 1f78 1f7a 1f7c 1f80-1fb4 1fb6-1fba 1fbc 1fc2-1fc4 1fc6-1fc8 1fca 1fcc
1fd0-1fd2 1fd6-1fda 1fe0-1fe2 1fe4-1fea 1fec 1ff2-1ff4 1ff6-1ff8 1ffa 1ffc 2010-2016 2018-201f 2024-2026 2032-2033
2039-203a 203c 2044-2049 204e 20a0 20a2-20a4 20a7 20b9-20ba 20dd-20e0 20e2-20e4 2100-2103 2105-2106 2109-210e 2110-2113
2115-211e 2121 2124 2128 212c-212d 212f-2131 2133-2134 2139 213b 2145-2149 2150-217f 2189 2212 2215-2216 2223 2225
226a-226b 2474-24b5 2985-2986 2a74-2a76 2c60-2c6c 2c6e 2c71-2c74 2c78 2c7a 2c7e-2c7f 3001-3002 3007-300b 3014-3015
3018-301b 301d-301e 3371-3377 337a 3380-3381 3383-338b 338e-3394 3399-339a 339c-339e 33a7 33a9-33ae 33b0-33b1 33b3-33b5
33b7-33bb 33bd-33bf 33c2-33df a730-a73d a740-a759 a75e-a761 a764-a767 a771-a777 a779-a77c a786-a787 a790-a793 a7a0-a7aa
fb00-fb06 fe10-fe16 fe19 fe30-fe32 fe35-fe3a fe3d-fe40 fe47-fe48 fe50-fe52 fe54-fe66 fe68-fe6b ff01-ff61 ff64 ffe9 ffeb
1f100-1f10a 1f110-1f129
"""
_OWN: Final = r"""
a1:! a9:(C) ab:<< ad:- ae:(R) b1:+/- bb:>> bf:? d0:D d7:* de:TH df:ss f0:d f7:/ fe:th 138:q 14a:N 14b:n 189:D 196:I
267:h 2a5:dz 2b9:' 2ba:" 2bb:' 2bc:' 2bd:' 2c2:< 2c3:> 2c4:^ 2c6:^ 2c8:' 2cb:` 2d0:: 2d6:+ 2d7:- 2dc:~ 1d06:D 1d7b:I
1d7e:U 1e9e:SS 2010:- 2012:- 2013:- 2014:- 2015:- 2016:|| 2018:' 2019:' 201a:, 201b:' 201c:" 201d:" 201e:,, 201f:"
2032:' 2033:" 2039:< 203a:> 2045:[ 2046:] 204e:* 20a0:CE 20a2:Cr 20a3:Fr. 20a4:L. 20a7:Pts 20b9:Rs 20ba:TL 210c:x
2117:(P) 2118:P 211e:Rx 2212:- 2216:\ 2223:| 2225:|| 226a:<< 226b:>> 2985:(( 2986:)) 3001:, 3002:. 3007:0 3008:< 3009:>
300a:<< 300b:>> 3014:[ 3015:] 3018:[ 3019:] 301a:[ 301b:] 301d:" 301e:" 33d7:pH a746:L a747:l a764:TH a765:th a766:TH
a767:th a771:d a772:l a773:m a774:n a775:r a776:R a777:t ffe9:<- ffeb:->
"""
"""The characters that no rule covers. Each item is a code point, a colon and the replacement."""

_LETTER: Final = re.compile(
    r"LATIN (?:(SMALL) |CAPITAL )?(?:LETTER|LIGATURE|CAPITAL LETTER) (SMALL CAPITAL )?"
    r"(?:(?:DOTLESS|INSULAR|OPEN|SCRIPT|BARRED|LONG|MIDDLE-WELSH) )?([A-Z]{1,2})(?: WITH .*| BAR| DIGRAPH)?"
)


def _derived(character: str) -> str:
    """The character without its marks, or else the letters in its name."""
    parts = (part for part in unicodedata.normalize("NFKD", character) if unicodedata.category(part)[0] != "M")
    base = "".join(parts).replace("\N{FRACTION SLASH}", "/").replace("\N{DIVISION SLASH}", "/")
    if not base.isascii() and (named := _LETTER.fullmatch(unicodedata.name(character))):
        return named[3].lower() if named[1] and not named[2] else named[3]
    return base


@cache
def replacements() -> dict[int, str]:
    """The table for `str.translate`."""
    own = {int(code, 16): text for code, text in (item.split(":", 1) for item in _OWN.split())}
    derived = {code: _derived(chr(code)) for codes in code_ranges(_REPLACED) for code in codes}
    return {code: text.translate(own) for code, text in derived.items()} | own
