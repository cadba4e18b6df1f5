"""The steps of a change that follow the computation of its rows. Generated code calls those that it needs.

`rows` writes rows and checks their keys, and `conflicts` serves ON CONFLICT. `statement` adds triggers and foreign keys,
whose checks are in `references` and whose actions are in `actions`.
"""
