"""The values that one session has set, and how transactions undo them.

:mod:`exdbsql.commands.configuration.setting_definitions` lists the settings.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import field, replace
from functools import lru_cache
from itertools import chain
from typing import Final

from exdbsql.commands.configuration.server_settings import server_settings
from exdbsql.commands.configuration.setting_definitions import (
    CUSTOM,
    MESSAGE_LEVELS,
    SETTINGS,
    find_setting,
    unknown_setting,
)
from exdbsql.commands.configuration.setting_types import Setting
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES
from exdbsql.schema.model.objects.access import SUPERUSER, denied
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.values.date_style import DateStyle, parse_date_style
from exdbsql.schema.values.session_zone import parse_zone

log = logging.getLogger("exdbsql")


@lazy_dataclass(frozen=True)
class Values:
    """The session-level and SET LOCAL values, or a saved copy of them."""

    session: Mapping[str, str]
    local: Mapping[str, str]


_NOTHING_SET: Final = Values({}, {})
_ROLE: Final = Setting("", None)
_SHORT_VALUE: Final = 64
IDENTITY: Final = ("role", "session_authorization")


@lazy_dataclass(eq=False, repr=False)
class Settings:
    """The settings of one session. A rollback undoes the transaction's changes.

    Attributes:
        values: the current values.
        before: the values before the transaction's first change, or None.
        changed: called after every change.
        selected_role, session_user: the roles that the settings "role" and "session_authorization" select.
        current_user: the role whose privileges apply. It is `selected_role`, except within `run_as`.
        check_growth: called with the size of a new custom setting or of a long value. It may raise.
        truncated: called with a name that is too long, and with the part that is kept.
        check_identity: called with the name and value before one of those two is set.
        identity_changed: called when one of those roles has changed.
        is_restricted: whether a security-restricted operation is running.
        has_role: see `Access.has_role`.
        missing_zone: the time zone of the role or database, if this node lacks it.
    """

    _custom: frozenset[str] = frozenset()  # a custom setting exists once it was set, even after a rollback
    _offered: frozenset[str] = frozenset()
    values: Values = field(default_factory=lambda: _NOTHING_SET)
    before: Values | None = None
    changed: Callable[[], None] = lambda: None
    _defaults: dict[str, str] = field(default_factory=lambda: {"role": "none", "session_authorization": SUPERUSER})
    current_user: str = SUPERUSER
    selected_role: str = SUPERUSER
    session_user: str = SUPERUSER
    _acting: str | None = None
    check_growth: Callable[[int], None] = lambda size: None
    truncated: Callable[[str, str], None] = lambda name, short: None
    check_identity: Callable[[str, str], None] = lambda name, value: None
    identity_changed: Callable[[], None] = lambda: None
    is_restricted: bool = False
    is_standby: Callable[[], bool] = bool
    has_role: Callable[..., bool] = lambda role, *_: role == SUPERUSER
    missing_zone: str | None = None

    def set_defaults(self, defaults: Mapping[str, str]) -> None:
        """Add defaults of the server or of a role, to which RESET returns. Errors are those of `set`."""
        checked = Settings()
        checked.has_role = lambda *_: True
        for name, value in defaults.items():
            checked.set(name, value)
        self._defaults = {**self._defaults, **checked.values.session}
        self._custom |= checked._custom
        self._offered = self._offered.difference(checked.values.session)
        self.go_back(Values(self.values.session, self.values.local))

    def offer_defaults(self, defaults: Mapping[str, str]) -> None:
        """Add the defaults of a kind of node or client. Those of `set_defaults` win, also if they came earlier."""
        taken = {name: value for name, value in defaults.items() if name in self._offered or name not in self._defaults}
        self.set_defaults(taken)
        self._offered = self._offered.union(taken)

    def start_with(self, given: Mapping[str, str]) -> None:
        """Apply the settings of a client's login. Those that need no privilege become defaults."""
        rest = {name.lower(): value for name, value in given.items()}
        if "timezone" not in rest:
            self.require_stored_zone()
        roles = "session_authorization", "role"
        for name in (*roles, *(name for name in rest if name not in roles and find_setting(name).is_privileged)):
            if name in rest:
                self.set(name, rest.pop(name))  # unlike set_defaults, this checks the privileges
        self.set_defaults(rest)

    def require_stored_zone(self) -> None:
        """Refuse a login that would compute dates in another time zone than that of its role or database."""
        if self.missing_zone is not None:
            raise ProgrammingError(
                f'this node lacks the time zone "{self.missing_zone}", which the role or the database has set',
                sqlstate=states.INVALID_PARAMETER_VALUE,
                hint="Install the time zone on this node. Or add ?options=-ctimezone%3DUTC to the server's URL, "
                "and change the setting with ALTER ROLE or ALTER DATABASE. For a directory, first run exdbsql serve.",
            )

    def report(self, **values: str) -> None:
        """Replace the values of read-only settings with those of the node or the protocol."""
        self._defaults = {**self._defaults, **values}

    def get(self, name: str) -> str:
        """The value as text.

        Raises:
            ProgrammingError: no such setting (42704).
        """
        if name == "is_superuser":
            return "on" if self.has_role(self.current_user) else "off"
        if name == "in_hot_standby":
            return "on" if self.is_standby() else "off"
        setting = CUSTOM if name in self._custom else _ROLE if name in IDENTITY else find_setting(name)
        if setting is CUSTOM and name not in self._custom:
            raise unknown_setting(name)
        if setting.is_secret and not self.has_role(self.current_user, "pg_read_all_settings"):
            raise denied(f'must be superuser or have privileges of pg_read_all_settings to examine "{name}"')
        return self.values.local.get(name, self.values.session.get(name, self._defaults.get(name, setting.default)))

    def _find(self, name: str) -> Setting:
        return Setting("", self._identity) if name in IDENTITY else find_setting(name)

    def _identity(self, name: str, value: str) -> str:
        self.check_identity(name, value)
        return value

    def copy(self) -> Settings:
        """The current values, independent of the session."""
        other = Settings()
        other.values, other._custom, other._defaults = self.values, self._custom, self._defaults
        other.has_role, other.current_user, other.is_standby = self.has_role, self.current_user, self.is_standby
        other._acting, other.is_restricted = self._acting, self.is_restricted
        return other

    def date_style(self) -> DateStyle:
        """The values of DateStyle, IntervalStyle, TimeZone, bytea_output and xmloption."""
        return _date_style(*map(self.get, ("datestyle", "timezone", "intervalstyle", "bytea_output", "xmloption")))

    def reset_value(self, name: str) -> str:
        """The value that RESET restores."""
        return self._defaults.get(name, self._find(name).default)

    def reports(self, level: str) -> bool:
        """Whether `client_min_messages` lets a message of this level reach the client."""
        return MESSAGE_LEVELS.index(level) >= MESSAGE_LEVELS.index(self.get("client_min_messages"))

    def set(self, name: str, value: str | None, *, local: bool = False, in_transaction: bool = False) -> None:
        """Change a setting; None puts the default back.

        Args:
            name: which.
            value: as text.
            local: until the end of the transaction.
            in_transaction: there is one, which may be rolled back.

        Raises:
            ProgrammingError: no such setting (42704), a value that it does not take (22023), one that cannot be changed
                (55P02).
        """
        setting = self._find(name)
        if self._acting is not None and name in IDENTITY:
            place = "security-restricted operation" if self.is_restricted else "security-definer function"
            raise denied(f'cannot set parameter "{name}" within {place}')
        if setting.is_privileged and not self.has_role(self.current_user):
            raise denied(f'permission denied to set parameter "{name}"')
        if setting.check is None:
            raise ProgrammingError(
                f'parameter "{name}" cannot be changed', sqlstate=states.CANNOT_CHANGE_RUNTIME_PARAMETER
            )
        new = None if value is None else setting.check(name, value)
        if name == "datestyle" and new is not None:
            new = str(parse_date_style(new, parse_date_style(self.get(name))))
        elif name == "application_name" and new is not None:
            new = self._printable_name(new)
        is_new = setting is CUSTOM and name not in self._custom
        if is_new or (new is not None and len(new) > _SHORT_VALUE):
            self.check_growth(len(name) + len(new or ""))
        if is_new:
            self._custom |= {name}
        if name == "session_authorization":
            self.set("role", None if new is None else "none", local=local, in_transaction=in_transaction)
        if local:
            default = self._defaults.get(name, setting.default)
            made = Values(self.values.session, _with(self.values.local, name, default if new is None else new))
        else:
            made = Values(_with(self.values.session, name, new), _with(self.values.local, name, None))
        if self.before is not None and not (in_transaction or local):  # what else was set is undone, and this is not
            self.before = Values(_with(self.before.session, name, new), self.before.local)
        self._replace(made, in_transaction)

    def _printable_name(self, name: str) -> str:
        """As in PostgreSQL 15: at most 63 bytes, with a question mark for each that is not printable ASCII."""
        encoded = name.encode("utf-8", "replace")
        short = encoded[:MAX_NAME_BYTES].decode("utf-8", "ignore")
        if len(encoded) > MAX_NAME_BYTES:
            self.truncated(name, short)
        return "".join(chr(byte) if 32 <= byte < 127 else "?" for byte in short.encode())

    def reset_all(self, *, in_transaction: bool = False) -> None:
        """Restore the default of every setting except the roles."""
        parts = (self.values.session, self.values.local)
        session, local = ({name: part[name] for name in IDENTITY if name in part} for part in parts)
        self._replace(Values(session, local), in_transaction)

    def _replace(self, made: Values, in_transaction: bool) -> None:
        if in_transaction and self.before is None:
            self.before = self.values
        self.go_back(made)

    def go_back(self, values: Values) -> None:
        """What is set is what was set once."""
        if values is not self.values:
            self.values = values
            if self._choose_roles():
                self.identity_changed()
            self.changed()

    def _choose_roles(self) -> bool:
        """Derive the three roles from the values, and return whether one has changed."""
        before = self.current_user, self.selected_role, self.session_user
        role, self.session_user = map(self.get, IDENTITY)
        self.selected_role = self.session_user if role == "none" else role
        self.current_user = self._acting or self.selected_role
        return before != (self.current_user, self.selected_role, self.session_user)

    def run_as[T](self, role: str, work: Callable[[], T], restricted: bool) -> T:
        """The settings' part of :meth:`~exdbsql.engine.txn.session_sequences.SessionValues.run_as`."""
        outer, values = (self._acting, self.is_restricted), self.values
        try:
            self._act(role, restricted or self.is_restricted)
            return work()
        finally:
            undone = values if restricted and self.values is not values else None
            try:
                self._act(*outer, undone)
            except BaseException:  # Ctrl-C must not leave the session with the other role
                self._act(*outer, undone)
                raise

    def _act(self, role: str | None, restricted: bool, values: Values | None = None) -> None:
        """Calling this again completes an interrupted call."""
        self._acting, self.is_restricted, self.values = role, restricted, values or self.values
        self._choose_roles()
        self.identity_changed()
        if values is not None:
            self.changed()

    def end_transaction(self, *, undo: bool) -> None:
        """The transaction is over: SET LOCAL ends, and where it is undone so is SET."""
        before, self.before = self.before, None
        if before is not None:
            self.go_back(before if undo else Values(self.values.session, {}))

    def held_sizes(self, saved: Iterable[Values]) -> Iterator[int]:
        """The lengths of the custom names, and of the values that are current or that a rollback may restore."""
        yield from map(len, self._custom)
        seen: set[int] = set()
        for values in chain((self.values, self.before or _NOTHING_SET), saved):
            for value in (*values.session.values(), *values.local.values()):
                if id(value) not in seen:
                    seen.add(id(value))
                    yield len(value)

    def drop_custom(self) -> None:
        """Free the custom settings of a session that has ended."""
        kept = {name: value for name, value in self.values.session.items() if name not in self._custom}
        self.values, self._custom = Values(kept, {}), frozenset()

    def all(self) -> list[tuple[str, str]]:
        """Every setting that the role may read, with its value, by name."""
        reads_all, known = self.has_role(self.current_user, "pg_read_all_settings"), server_settings() | SETTINGS
        return [(name, self.get(name)) for name in sorted(known) if reads_all or not known[name].is_secret]


@lru_cache(64)
def _date_style(dates: str, zone_name: str, intervals: str, output: str, xml: str) -> DateStyle:
    """A routine with a SET clause needs this twice in each call."""
    style, (_, zone) = parse_date_style(dates), parse_zone(zone_name)
    if intervals == "iso_8601":
        style = replace(style, iso_intervals=True)
    if output == "escape":
        style = replace(style, escapes_bytes=True)
    if xml == "document":
        style = replace(style, needs_xml_document=True)
    return style if zone is None else replace(style, zone=zone)


def usable_settings(stored: Mapping[str, str]) -> dict[str, str]:
    """The stored settings of a role or database, without the values that only another release or machine accepts."""
    usable = dict(stored)
    for name, value in stored.items():
        try:
            Settings().set(name, value)
        except Error as error:
            log.warning('ignoring the stored setting "%s": %s', name, error.message)
            del usable[name]
    return usable


def _with(values: Mapping[str, str], name: str, value: str | None) -> Mapping[str, str]:
    rest = {known: text for known, text in values.items() if known != name}
    return rest if value is None else {**rest, name: value}
