"""The data dictionary: immutable definitions of tables, indexes, views and sequences.

Within `schema`, it may import `sqlstate`, `errors`, `base`, `values`, `types`. As the only exception, `dictionary`
imports `changes.apply` for the public method `Dictionary.with_ddl`.
"""
