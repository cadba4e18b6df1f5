"""Names what the root of a volume can hold although it counts as an empty directory."""

from typing import Final

TEMPORARY_FOLDER: Final = "exdbsql-tmp"
"""The container image's ``TMPDIR``. Each command creates it before it opens a database."""

VOLUME_ENTRIES: Final = ("lost+found", TEMPORARY_FOLDER)
