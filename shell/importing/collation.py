"""Gives the text columns of a plan an ICU collation, or remarks that they sort differently from the source's."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import dropwhile
from typing import Final

from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.objects import created_object, read_name
from exdbsql.shell.importing.steps import Definition, Name, Omission, Options, Plan, Step
from exdbsql.shell.importing.translation.names import quote

_CODE_POINTS: Final = re.compile(r"(?:C|POSIX)(?:\..*)?")
_LOCALE: Final = re.compile(r"[a-z]{2,3}(?:-[A-Z][a-z]{3})?(?:-[A-Z]{2})?(?![A-Za-z])")
_TEXT_TYPE: Final = re.compile(
    r"(?:pg_catalog \. )?(?:text|varchar|bpchar|char(?:acter)?(?: varying)?) (?:\( \d+ \) )?(?:\[ (?:\d+ )?\] )*(?!\.|array)"
)
_COSTS: Final = (
    "Sorting is slower, and each node needs libicu. Indexes serve equality, but not ranges or ORDER BY. "
    "Checks and indexes cannot compare such text with < or >. Equality stays case-sensitive. "
    "--collation C keeps code point order."
)
_OTHER_TEXT: Final = (
    "Text that does not come from a text column sorts by code point, unless the query adds COLLATE. Examples are "
    "j->>'key', fields of composite types, constants, and the results of functions without such an argument."
)


def collated(plan: Plan, options: Options) -> Plan:
    """Applies --collation. With "source", an unknown locale gets the order that most languages share.

    "source" is the default for a script that names its locale.
    """
    if options.collation is None and plan.script and plan.locale and not options.append:
        options = options if is_code_point_order(plan.locale) else replace(options, collation="source")
    follows_source = options.collation in (None, "source")
    locale = plan.locale if follows_source else str(options.collation).removesuffix("-x-icu")
    if options.append or is_code_point_order(locale):
        remarks = ['Text sorts by code point, so "Zebra" precedes "apple".'] * bool(options.collation)
        return replace(plan, remarks=[*plan.remarks, *remarks])
    if follows_source:
        locale = found[0] if (found := _LOCALE.match(locale.replace("_", "-"))) else "und"
    collation = f"{icu_locale(locale)}-x-icu"
    steps, tables = plan.steps(), [replace(table, create="") for table in plan.tables]
    creates = steps[: len(plan.before) + sum(bool(table.create) for table in plan.tables)]
    keys = set(_range_keys(plan.script))
    kept = keys.union(plan.binary if follows_source else ())
    before, script = ([_collated(step, collation, kept) for step in part] for part in (creates, plan.script))
    if (before, script) == (creates, list(plan.script)):
        return replace(plan, remarks=[*plan.remarks, _OTHER_TEXT]) if options.collation else plan
    if options.collation is None:
        source = (
            f"The source has the locale {plan.locale}."
            if plan.locale not in ("", "und")
            else "The source may sort by language."
        )
        remark = f'Text sorts by code point, so "Zebra" precedes "apple". {source} See --collation.'
        return replace(plan, remarks=[*plan.remarks, remark])
    remarks = [*plan.remarks, f"Text columns have the collation {quote(collation)}. {_COSTS}", _OTHER_TEXT]
    if follows_source and not plan.locale:
        remarks.append("The source names no locale. --collation also takes one, such as sv-SE.")
    for step in plan.script if keys else ():
        if isinstance(step, Definition) and _collated(step, collation, ()) != _collated(step, collation, keys):
            reason = "the key of its range partitions keeps code point order"
            plan.omissions.append(Omission(step.subject, reason, Finding.LOST_COLLATION))
    definitions = [step for step in before if isinstance(step, Definition)]
    return replace(plan, before=definitions, tables=tables, script=script, collation=collation, remarks=remarks)


def is_code_point_order(locale: str) -> bool:
    """Whether the locale is C or POSIX."""
    return _CODE_POINTS.fullmatch(locale) is not None


def icu_locale(locale: str) -> str:
    """Returns a locale such as de_DE.UTF-8 or de-DE-x-icu as de-DE."""
    return locale.removesuffix("-x-icu").partition(".")[0].replace("_", "-")


def _collated(step: Step, collation: str, kept: Collection[tuple[Name, str]]) -> Step:
    """If the target refuses the collation, as in a check that compares by order, the original statement runs."""
    if not isinstance(step, Definition):
        return step
    sql = step.sql
    for table, column, tokens in reversed(list(_columns(step))):
        words = "".join(f"{each.value if each.kind is not TokenKind.STRING else '_'} " for each in tokens)
        is_kept = (table, column) in kept or (Name(None, table.name), column) in kept or " collate " in words
        if not is_kept and (found := _TEXT_TYPE.match(words)):
            end = tokens[found[0].count(" ") - 1].end
            sql = f"{sql[:end]} COLLATE {quote(collation)}{sql[end:]}"
    if sql == step.sql:
        return step
    fallback = replace(step, subject=f"{step.subject} without the collation")
    return replace(step, sql=sql, required=False, fallback=fallback, loss=Finding.LOST_COLLATION)


def _columns(step: Definition) -> Iterator[tuple[Name, str, Sequence[Token]]]:
    """Yields each column or domain that a statement defines, with the tokens from its type on."""
    tokens, item = list(scan(step.sql)), created_object(step)
    if item is not None and item.kind in ("table", "domain"):
        rest = read_name(list(dropwhile(lambda token: not token.is_word(item.kind), tokens))[1:], None)[1]
        if item.kind == "domain":
            yield item.name, "", next(_elements(list(dropwhile(lambda token: token.is_word("as"), rest))))
        elif rest and rest[0].is_symbol("("):
            yield from ((item.name, each[0].value, each[1:]) for each in _elements(rest[1:]) if each)
    elif tokens[1:] and tokens[0].is_word("alter") and tokens[1].is_word("table"):
        table, rest = read_name(tokens[2:], step.schema)
        for action in _elements(rest):
            if action[1:] and action[0].is_word("add"):
                column, definition = read_name(action[1 + action[1].is_word("column") :], None)
                yield table, column.name, definition


def _elements(tokens: Sequence[Token]) -> Iterator[list[Token]]:
    """Splits a list at its commas, up to its closing parenthesis. A nested COLLATE is left out."""
    element, depth = list[Token](), 0
    for token in tokens:
        depth += token.is_symbol("(", "[") - token.is_symbol(")", "]")
        if depth < 0:
            break
        if depth == 0 and token.is_symbol(","):
            yield element
            element = []
        elif depth == 0 or not token.is_word("collate"):
            element.append(token)
    yield element


def _range_keys(script: Sequence[Step]) -> Iterator[tuple[Name, str]]:
    """The target's range partitions need code point order, and all tables of a family need the same collation."""
    keys: dict[str, set[str]] = {}
    links: list[set[str]] = []
    for step in script:
        if isinstance(step, Definition) and re.search(r"(?i)\bpartition\b", step.sql):
            tokens = list(scan(step.sql))
            table = read_name(list(dropwhile(lambda token: not token.is_word("table"), tokens))[1:], None)[0].name
            for at in range(len(tokens)):
                match [each.value for each in tokens[at : at + 3]]:
                    case ["partition", "by", "range"]:
                        keys[table] = {
                            each.value for key in _elements(tokens[at + 4 :]) for each in key if _is_name(each)
                        }
                    case ["attach", "partition", _] | ["partition", "of", _]:
                        links.append({table, read_name(tokens[at + 2 :], None)[0].name})
    for table, columns in keys.items():
        family = {table}
        while added := {name for link in links if link & family for name in link} - family:
            family |= added
        yield from ((Name(None, name), column) for name in family for column in columns)


def _is_name(token: Token) -> bool:
    return token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME)
