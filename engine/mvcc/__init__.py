"""Multi-version storage: tables, indexes, row versions and snapshots.

Other packages work with :mod:`.tables`, which hides the stores :mod:`.memory` and :mod:`.disk`. The modules of this
folder do the work that depends on the place of a table. A leading underscore on an attribute of a table, a store or an
index makes it private to this package.

Each part imports only those before it: `base`; `indexing`, `builds` and `dots`; `tables`; `encoding`; `spill`; the
stores.
"""
