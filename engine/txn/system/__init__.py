"""What the system tables (:mod:`exdbsql.schema.model.system_tables`) record, and the rules for changing it."""
