"""The store on disk. :mod:`.store` implements the storage interface, and :mod:`.contents` describes the data."""
