"""Settings: their definitions, their types, and the values of a session.

This package may import what `commands` may import, but none of its other subpackages.
"""
