"""COPY, as defined in https://www.postgresql.org/docs/15/sql-copy.html.

- :mod:`exdbsql.commands.syntax.copy_syntax` parses the current and the legacy syntax.
- :mod:`.records` splits text into records. :mod:`.text_format` and :mod:`.csv_format` split records into fields.
- :mod:`.columns` converts fields to values.
- :mod:`.copy_in` and :mod:`.copy_out` execute COPY on streams. :mod:`.running` executes it on files.

PROGRAM is rejected as unsupported. This package shares the import rules of `commands`.
"""
