"""DDL as a part of a transaction. :mod:`exdbsql.engine.ddl` runs the statements and applies their result.

Until the commit, the transaction sees its own :mod:`.catalogs`. The commit logs :mod:`.resolved_ddl`, which has the new
definitions and a :mod:`.row_mapping` for each table whose rows change.
"""
