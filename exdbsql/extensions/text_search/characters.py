"""The character classes and the case mapping of text search.

They come from fixed tables, because Python versions differ in their version of Unicode, and all nodes must find the
same words. The tables have Unicode 14 as PostgreSQL 15 applies it in the locale C.UTF-8 of glibc 2.36.
"""

from functools import cache
from typing import Final

from exdbsql.schema.values.word_characters import WORD_RANGES, code_ranges

LETTER: Final = "\xe9"
MARK: Final = "\xb4"
"""A combining character that continues a word but does not start one."""
_SPACE: Final = "\v"
_OTHER: Final = "\x7f"

_SPACES: Final = "1680 2000-2006 2008-200a 2028-2029 205f 3000"
_MARKS: Final = """
300-344 346-36f 483-489 591-5af 658 6df-6e0 6ea-6ec 740-74a 7eb-7f3 7fd 818-819 82d 859-85b 898-89f 8ca-8d3 8e0-8e1
8ea-8ef 93c 94d 951-954 9bc 9cd 9fe-a00 a3c a43-a46 a49-a4a a4d-a50 abc ac6 acd afd-b00 b3c b4d-b55 bcd c04 c3c c49
c4d-c54 cbc ccd d3b-d3c d4d dca dd5 e47-e4c e4e eba ec8-ecc f18-f19 f35 f37 f39 f3e-f3f f82-f84 f86-f87 f98 fc6 1037
1039-103a 135d-135f 1714 17b4-17b5 17c9-17d3 17dd 180b-180d 180f 1939-193b 1a5f-1a60 1a75-1a7f 1ab0-1abe 1ac1-1acb
1acf-1aff 1b34 1b44 1b6b-1b73 1baa-1bab 1be6 1c37 1cd0-1cd2 1cd4-1ce0 1ce2-1ce8 1ced 1cf4 1cf8-1cf9 1dc0-1de6 1df5-1dff
20d0-20f0 2cef-2cf1 2d7f 302a-302d 3099-309a a66f-a672 a67c-a67d a6f0-a6f1 a806 a82c a8c4 a8e0-a8f1 a92b-a92d a953 a9b3
aabf aac1 aaf6 abed fe00-fe0f fe20-fe2f 101fd 102e0 10a04 10a07-10a0b 10a38-10a3f 10ae5-10ae6 10f46-10f50 10f82-10f85
11046 11070 1107f-11081 110b9-110ba 11133-11134 11173 111c9-111cc 11236 112e9-112ea 1133b-1133c 11366-11374 11442 11446
1145e 114c2-114c3 115bf-115c0 1163f 116b7 1172b 11839-1183a 1193e 11943 119d8-119d9 119e0 11a33-11a34 11a47 11a98-11a99
11c37 11c3f 11d37-11d39 11d3b 11d3e 11d42 11d44-11d45 11d97 16af0-16af4 16b30-16b36 16fe4 1bc9d 1cf00-1cf46 1d167-1d169
1d17b-1d182 1d185-1d18b 1d1aa-1d1ad 1d242-1d244 1da00-1da36 1da3b-1da6c 1da75 1da84 1da9b-1daaf 1e007 1e019-1e01a 1e022
1e025 1e130-1e136 1e2ae 1e2ec-1e2ef 1e8d0-1e8d6 1e944-1e946 1e948-1e94a e0100-e01ef
"""
_CASED: Final = """
41-5a c0-d6 d8-de 100-130 132-136 139-147 14a-17d 181-18b 18e-198 19c-1a9 1ac-1b8 1bc 1c4-1ee 1f1-220 222-232 23a-24e
370-372 376 37f 386 388-38a 38c 38e-38f 391-3a1 3a3-3ab 3cf 3d8-3ee 3f4 3f7-3fa 3fd-480 48a-52e 531-556 10a0-10c5 10c7
10cd 13a0-13f5 1c90-1cba 1cbd-1cbf 1e00-1e94 1e9e 1ea0-1f0f 1f18-1f1d 1f28-1f3f 1f48-1f4d 1f59 1f5b 1f5d 1f5f-1f6f
1f88-1faf 1fb8-1fbc 1fc8-1fcc 1fd8-1fdb 1fe8-1fec 1ff8-1ffc 2126 212a-212b 2132 2160-216f 2183 24b6-24cf 2c00-2c70 2c72
2c75 2c7e-2ce2 2ceb-2ced 2cf2 a640-a66c a680-a69a a722-a72e a732-a76e a779-a786 a78b-a78d a790-a792 a796-a7ae a7b0-a7c9
a7d0 a7d6-a7d8 a7f5 ff21-ff3a 10400-10427 104b0-104d3 10570-1057a 1057c-1058a 1058c-10592 10594-10595 10c80-10cb2
118a0-118bf 16e40-16e5f 1e900-1e921
"""
"""Only characters that are part of a case pair in Unicode 14. Unicode never changes an existing pair."""


@cache
def _classes() -> str:
    """For each code point, the character that stands for its class."""
    table = bytearray(_OTHER.encode()) * 0x110000
    for ranges, name in ((code_ranges(_SPACES), _SPACE), (code_ranges(_MARKS), MARK), (WORD_RANGES, LETTER)):
        for codes in ranges:
            table[codes.start : codes.stop] = name.encode("latin-1") * len(codes)
    table[:128] = range(128)
    return table.decode("latin-1")


def classified(text: str) -> str:
    """The text with each character outside ASCII replaced by one that stands for its class."""
    return text if text.isascii() else text.translate(_classes())


@cache
def _lower_case() -> dict[int, str]:
    return {code: chr(code).lower()[0] for codes in code_ranges(_CASED) for code in codes}


def lower(text: str) -> str:
    """The text in lower case, character by character."""
    return text.lower() if text.isascii() else text.translate(_lower_case())
