"""The intermediate representation: typed expressions, plans and bound statements.

This package may import `schema` and the storage packages of `engine`.
"""
