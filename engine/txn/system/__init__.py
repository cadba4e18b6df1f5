"""What the system tables (:mod:`exdbsql.schema.model.objects.system_tables`) record, and the rules for changing it."""
