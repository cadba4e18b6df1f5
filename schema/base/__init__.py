"""SQL tokens, identifiers and low-level support that all layers use.

Within `schema`, it may import `sqlstate`, `errors`.
"""
