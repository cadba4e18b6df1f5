"""The SQLAlchemy dialect (docs/reference/sqlalchemy.md). SQLAlchemy loads it through an entry point."""
