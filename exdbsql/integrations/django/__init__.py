"""The Django backend ``exdbsql.integrations.django``: Django's own for PostgreSQL, on the folder in ``NAME``."""
