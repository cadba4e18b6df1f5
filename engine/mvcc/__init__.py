"""Multi-version storage: tables, indexes, row versions and snapshots.

Other packages use :mod:`.storage`. A leading underscore on an attribute of a table or an index makes it private to
this package. This package may import `schema`.
"""
