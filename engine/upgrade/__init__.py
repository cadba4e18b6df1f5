"""The rules of older data, and its way to today's form.

1. A replay applies each log entry under the rules of its feature level (`levels`).
2. A cluster below the newest level refuses DDL, because it may have nodes of the previous release (`rolling`).
3. Definitions that only older rules accept are rewritten in today's SQL (`respelling`). A standalone database does that
   at its first start (`directories`), and a cluster after the activation of the level.
4. A checkpoint replaces the older entries. A node of a cluster begins it at the activation, beside step 3.

The releases 0.1.x logged DDL as text before they had validated it. A node that replays such an entry must reach the
outcome that the release reached: the same definitions, the same rows, or an error (`text_ddl`).

- `allow_list` is what level 1 understands. `level_1.ddl_check`, `level_1.query_check` and `level_1.binding` refuse all
  else, so a new feature needs no gate of its own.
- The other modules of `level_1` and `level_0` are frozen results, wrong ones included. Each replaces functions through
  :mod:`exdbsql.schema.versioning.overrides`. Level 0 has the replacements of level 1 below its own.
- `rules` assembles them. A stored definition that could not be respelled is also bound with them.
- ``hooks.txt`` names every place outside this package whose behaviour these rules change.

`schema_files` reads the start-up schemas that only earlier releases accepted, and `early_commits` a log entry that only
they wrote. A record that differs from today's only in its fields is read by the function that decodes today's form, such
as `dictionary_from_wire`.

This package may import `schema` and all of `engine`. Only the modules that importlinter.toml lists may import it.
"""
