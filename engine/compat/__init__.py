"""Everything that the engine knows about earlier releases.

They logged DDL as text before they had validated it. A node that replays such an entry must reach the outcome that the
release reached: the same definitions, the same rows, or an error. This version never proposes one.

- `allow_list` is what level 1 understands. `level_1.ddl_check`, `level_1.query_check` and `level_1.binding` refuse all
  else, so a new feature needs no gate of its own.
- The other modules of `level_1` and `level_0` are frozen results, wrong ones included. Each replaces functions through
  :mod:`exdbsql.schema.versioning.overrides`. Level 0 has the replacements of level 1 below its own.
- `rules` assembles them. A stored definition that no longer binds is also bound with them.

Nodes of level 2 log the result of DDL, and can be members beside this version. `inventories` finds the definitions
that a level cannot use, and `clients` hides those from its clients. `level_3` and `level_4` find the definitions that
need the next level.

This package may import `schema` and all of `engine`. Only the modules that importlinter.toml lists may import it.
"""
