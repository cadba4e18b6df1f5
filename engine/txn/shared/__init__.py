"""The state that all transactions of a database share. :mod:`.state` holds its parts, and publishes versions."""
