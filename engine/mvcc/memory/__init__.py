"""The store in memory. :mod:`.store` implements the storage interface, and :mod:`.rows` describes the data."""
