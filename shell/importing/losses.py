"""Classifies everything that an import can report, as harmless or as a kind of loss.

An import commits only if the user has accepted the kind of each loss. A finding is harmless if the target has the
source's rows and values, and if a statement there gives the source's result or an error.
"""

import re
from enum import Enum
from typing import Final


class Loss(Enum):
    """The kinds that --accept names, with their descriptions."""

    ROWS = "rows, sheets or files that are skipped"
    VALUES = "values that are dropped, rounded or changed"
    GUESSES = "guesses between several readings of the source"
    RULES = "keys, checks, defaults, generated columns or policies that are lost or changed"
    TRIGGERS = "triggers and events that are lost"
    DEFINITIONS = "views, routines, settings or other definitions that are lost or changed"
    COLLATIONS = "text that compares or sorts differently"
    OWNERS = "objects that get another owner"
    PRIVILEGES = "roles, grants or revocations that are lost"
    STATEMENTS = "statements of a script that do not run"

    @property
    def word(self) -> str:
        """The argument of --accept."""
        return self.name.lower()


type Verdict = Loss | None
"""None stands for harmless."""

OF_DEFINITIONS: Final = frozenset(Loss) - {Loss.ROWS, Loss.VALUES, Loss.GUESSES, Loss.STATEMENTS}
"""An import into existing tables uses no definitions, so it cannot lose these."""


class Finding:
    """The verdict on each finding. `of_statement` has those on statements that are refused or skipped."""

    # All sources
    CREATED_ROLE: Final = None
    SHORTENED_NAME: Final = None
    NO_END_MARKER: Final = None  # The format has none, so a complete file looks the same.
    WIDER_TYPE: Final = None  # It holds every value unchanged.
    LOST_INDEX: Final = None  # It is not unique, so only the speed changes.
    SUSPENDED_TRIGGER: Final = None  # --data-only asks for that.
    NO_EFFECT: Final = None
    CONVERTED_VALUES: Final = Loss.VALUES
    RECOMPUTED_VALUES: Final = Loss.VALUES
    LOST_RULE: Final = Loss.RULES
    LOST_TRIGGER: Final = Loss.TRIGGERS
    LOST_DEFINITION: Final = Loss.DEFINITIONS
    TAKEN_NAME: Final = Loss.DEFINITIONS  # The application's queries would find another object.
    LOST_COLLATION: Final = Loss.COLLATIONS
    LOST_OWNER: Final = Loss.OWNERS
    LOST_PRIVILEGES: Final = Loss.PRIVILEGES
    SKIPPED_STATEMENT: Final = Loss.STATEMENTS

    # PostgreSQL
    SKIPPED_BRANCH: Final = None  # psql skips it too.
    GUESSED_ESCAPES: Final = Loss.GUESSES

    # MySQL and SQLite
    TRANSLATED_COLLATION: Final = None
    TRANSLATED_RULE: Final = None
    POSSIBLE_DURATION: Final = None  # The integers are unchanged.
    CURRENT_TIME: Final = None  # MySQL would also use the time at which the script runs.
    SERVER_DATABASE: Final = None
    VIRTUAL_TABLE: Final = Loss.ROWS
    ROWS_OF_TRIGGER: Final = Loss.ROWS
    GUESSED_KEYS: Final = Loss.GUESSES
    GUESSED_ZONE: Final = Loss.GUESSES
    GUESSED_COLUMNS: Final = Loss.GUESSES

    # Data files
    NO_DATA: Final = None  # a blank row, an empty file, or a title, comment or footer that cannot be a row
    ONLY_QUOTING: Final = None  # The standard quoting does not fit the file.
    RENAMED_COLUMN: Final = None
    CELL_FORMAT: Final = None
    POSSIBLE_ROWS: Final = Loss.ROWS  # a skipped title, comment or footer that can be a row
    SKIPPED_PART: Final = Loss.ROWS  # a file, folder, sheet or member of a JSON object
    SKIPPED_COLUMN: Final = Loss.VALUES
    GUESSED_LAYOUT: Final = Loss.GUESSES  # the separator, the quoting, the header or the fields of a short row
    GUESSED_SPELLING: Final = Loss.GUESSES  # of a number, a date or a boolean


_NAME: Final = r"(?:if exists )?(?:only )?\S+ (?:\. \S+ )*"
# These settings do not affect what a script stores.
_TUNING: Final = (
    r"(?:\w+_(?:timeout|mem|cost|buffers|workers\w*|tablespaces?)|(?:log|enable|jit|debug|track)\w*"
    r"|default_(?:table_access_method|statistics_target|toast_compression)|synchronous_commit|application_name"
    r"|escape_string_warning|check_function_bodies)\b"
)
# The first pattern that matches the start of a statement decides.
_STATEMENTS: Final[tuple[tuple[str, Verdict], ...]] = (
    (r"comment on |create index |(?:create|alter) statistics |alter index |alter database \S+ owner to ", None),
    (rf"alter table {_NAME}(?:alter (?:column )?\S+ )?(?:cluster on|replica identity) [^,]*$", None),
    (rf"alter table {_NAME}(?:alter (?:column )?\S+ )?set (?:statistics|storage|compression|tablespace) [^,]*$", None),
    (rf"(?:alter database \S+ )?(?:re)?set (?:session |local )?{_TUNING}", None),
    (r"alter .* owner to |reassign |(?:re)?set (?:session |local )*(?:role|authorization)\b", Loss.OWNERS),
    (
        r"grant |revoke |security label |alter default privileges |(?:create|alter) (?:role|user|group) ",
        Loss.PRIVILEGES,
    ),
    (r"create (?:or replace )?(?:constraint |event )?(?:trigger|rule) ", Loss.TRIGGERS),
    (r"alter table .* (?:enable|disable) (?:\w+ )?(?:trigger|rule) ", Loss.TRIGGERS),
    (r"create unique index |(?:create|alter) policy |alter (?:table|domain) ", Loss.RULES),
    (r"refresh ", Loss.ROWS),
    (r"select (?:pg_catalog \. )?setval ", Loss.VALUES),
    (r"create |alter ", Loss.DEFINITIONS),
)


def of_statement(words: str) -> Verdict:
    """The verdict on a statement that does not run. `words` is its result of `objects.words_of`."""
    return next((verdict for pattern, verdict in _STATEMENTS if re.match(pattern, words)), Loss.STATEMENTS)
