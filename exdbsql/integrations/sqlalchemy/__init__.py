"""The SQLAlchemy dialect (docs/sqlalchemy.md). SQLAlchemy loads it through an entry point."""
