"""The base classes of the builds that :mod:`exdbsql.engine.builds` runs, and the conversion of rows."""
