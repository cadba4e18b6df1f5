"""Lawrence Philips's Metaphone and Double Metaphone, as rules that give PostgreSQL's results.

A rule is a pattern, a colon and a code. At each position, the first rule that matches adds its code and consumes its
match. A slash separates the primary from the alternative code. A character without a rule is skipped.

In a pattern, ``@`` is a vowel and ``_`` is a space. Double Metaphone appends NUL to the word. A rule can start with a
key of `_CONDITIONS`, such as ``+`` for the words that look Slavic or Germanic.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Final

from exdbsql.schema.threads.preemption import yielding

_SINGLE: Final = r"""
    ^AE:E  ^[GKP]N:N  ^WR:R  ^WH:H  ^W[@]:W  ^W:  ^X:S  ^A:A  ^E:E  ^I:I  ^O:O  ^U:U
    (?<=(?P<last>[^C]))(?P=last):
    (?<=M)B:  B:B
    C(?=IA):X  (?<=S)C(?=[EIY]):  C(?=[EIY]):S  (?<=S)CH:K  CH(?=R):K  CH:X  C:K
    DG(?=[EIY]):J  D:T
    (?<=[BDH]..)G(?=H):  (?<=H...)G(?=H):  GH:F  G(?=N(?:ED|[^A-Z]|$)):  (?<!G)G(?=[EIY]):J  G:K
    (?<![CGPST])H(?=[@]):H  (?<!C)K:K  P(?=H):F  P:P  Q:K
    S(?=I[AO]):X  SH:X  SCH(?=W):X  S:S  T(?=I[AO]):X  TH:0  T:T
    V:F  W(?=[@]):W  X:KS  Y(?=[@]):Y  Z:S  F:F  J:J  L:L  M:M  N:N  R:R
"""
_DOUBLE: Final = r"""
    ^(?:[GKP](?=N)|W(?=R)|P(?=S)):  ^X:S  ^[@]:A  BB?:P  \xc7:S  \xd1:N

    (?<=[^@]A)CH(?=[^IE]):K  (?<=[BM]A)CH(?=ER):K  ^CA(?=ESAR):S  CH(?=IA):K  (?<=.)CH(?=AE):K/X
    ^CH(?=ARAC|ARIS|OR(?!E)|YM|IA|EM):K  !CH:K  (?<=OR)CH(?=ES|ID):K  (?<=AR)CH(?=IT):K  CH(?=[TS]):K
    (?:^|(?<=[AOUE]))CH(?=[LRNMBHFVW_]):K  ^CH:X  %CH:K  CH:X/K
    (?<!WI)CZ:S/X  CCI(?=A):X
    (?<=^A)CC[IE]:KS  (?<=^A)CCH(?!U):KS  (?<=U)CCE(?=[ES]):KS  (?<!^M)CC(?:[IE]|H(?!U)):X  (?<!^M)CC:K
    C[KGQ]:K  CI(?=[OEA]):S/X  C[IEY]:S  C_[CQG]:K  C(?:C(?![EI]))?:K

    DG[IEY]:J  DG:TK  D[TD]?:T  FF?:F

    (?<=[^@])GH:K  ^GH(?=I):J  ^GH:K  (?<=[BHD].)GH:  (?<=[BHD]..)GH:  (?<=[BH]...)GH:  (?<=[CGLRT].U)GH:F
    (?<=I)GH:  GH:K
    +GN:KN  (?<=^[@])GN:KN/N  GN(?=EY):KN  GN:N/KN  +G(?=LI):K  GL(?=I):KL/L
    ^G(?:Y|E(?=[SPBLYIR])|I(?=[BLNE])):K/J
    (?<!^[DRM]AN)(?<![EI])GE(?=R):K/J  (?<=^[DRM]AN)(?!GER)GY:K/J  (?<!^[DRM]AN)(?<![EIRO])GY:K/J
    !G[EIY]:K  !(?<=[AO])GG(?=I):K  GE(?=T):K  GI(?=ER_):J  G[EIY]:J/K  (?<=[AO])GG(?=I):J/K  GG?:K

    (?:^|(?<=[@]))H[@]:H
    ^J(?=OSE_):H  ~J:H  J(?=OSE):J/H  ^JJ?:J/A  +(?<=[@])J(?=[AO]):J  (?<=[@])J(?=[AO]):J/H  J(?=\0):J/
    J(?=[LTKSNMBZ]):  (?<=[SKL])JJ?:  JJ?:J  KK?:K

    (?<=I)LL(?=[OA]\0):L/  (?<=A)LL(?=E\0):L/  &(?<=A)LL(?=E):L/  LL?:L
    (?<=U)MB(?=\0|ER):M  MM?:M  NN?:N  PH:F  P[PB]?:P  QQ?:K
    +RR?:R  (?<=IE)(?<!M[EA]IE)R(?=\0):/R  RR?:R

    (?<=[IY])S(?=L):  ^S(?=UGAR):X/S  SH(?=EIM|OEK|OL[MZ]):S  SH:X  +SI[OA]:S  SI[OA]:S/X  ^S(?=[MNLW]):S/X  SZ:S/X
    SCH(?=E[RN]):X/SK  SCH(?=OO|UY|E[DM]):SK  ^SCH(?![@W]):X/S  SCH:X  SC[IEY]:S  SC.:SK
    (?<=[AO]I)S(?=\0):/S  SS?:S

    TIO(?=N):X  TIA:X  TCH:X  TH(?=[OA]M):T  !T(?:H|T(?=H)):T  T(?:H|T(?=H)):0/T  T[TD]?:T  VV?:F

    WR:R  ^W(?=I(?:CZ|TZ))...:ATS/FFX  ^W(?=[@]):A/F  ^W(?=H):A  (?<=[@])W(?=\0):/F  (?<=[EO])W(?=SK[IY]):/F
    $W:/F  WI[CT]Z:TS/FX
    (?<=[AO]U)X(?=\0):  X[CX]?:KS
    ZH:J  ZZ(?=[OIA]):S/TS  +(?<=[^T])ZZ?:S/TS  ZZ?:S
"""
_CONDITIONS: Final = {"+": ".*?(?:W|K|CZ)", "!": "V[AO]N |SCH", "~": "SAN ", "$": "SCH", "%": "MC", "&": r".*[AO]S?\0"}
"""What a word must match for the rules with a prefix."""


@cache
def _rules(table: str, conditions: str) -> tuple[re.Pattern[str], dict[str, list[str]]]:
    """One pattern for the rules that apply, and their codes by the names of its groups."""
    vowels = "AEIOU" if table == _SINGLE else "AEIOUY"
    patterns, codes = [], {}
    for number, rule in enumerate(table.split()):
        if rule[0] in conditions or rule[0] not in _CONDITIONS:
            pattern, _, code = rule.lstrip(conditions).rpartition(":")
            pattern = pattern.replace("@", vowels).replace("_", r" \0" if "_]" in pattern else r"[ \0]")
            patterns.append(f"(?P<r{number}>{pattern})")
            codes[f"r{number}"] = code.split("/")
    return re.compile("|".join(patterns), re.DOTALL), codes


def _codes(table: str, word: str) -> Iterator[list[str]]:
    conditions = "".join(
        mark for mark, test in _CONDITIONS.items() if table == _DOUBLE and re.match(test, word, re.DOTALL)
    )
    pattern, codes = _rules(table, conditions)
    return (codes[found.lastgroup or ""] for found in yielding(pattern.finditer(word)))


def _upper_bytes(text: str) -> str:
    """PostgreSQL reads the bytes of UTF-8."""
    return text.encode(errors="replace").upper().decode("latin-1")


def metaphone(text: str, length: int) -> str:
    """The code, which ends with the sound that reaches `length`."""
    result = ""
    for (code,) in _codes(_SINGLE, re.sub("^[^A-Z]+", "", _upper_bytes(text))):
        result += code * (len(result) < length)
    return result[:length]


def double_metaphone(text: str) -> tuple[str, str]:
    """The primary and the alternative code."""
    primary = alternative = ""
    for code in _codes(_DOUBLE, _upper_bytes(text) + "\0"):
        primary, alternative = primary + code[0], alternative + code[-1]
        if min(len(primary), len(alternative)) >= 4:
            break
    return primary[:4], alternative[:4]
