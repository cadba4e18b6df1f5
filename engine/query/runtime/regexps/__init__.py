"""The parts of the engine for regular expressions, whose interface is :mod:`..regular_expressions`.

`syntax` parses a pattern to a `tree`, with the `character_sets` of its locale. `dissection` finds matches and groups by
PostgreSQL's rules, with the `automata` of subexpressions. `backtracking` decides when a faster library can do the same.

This package may import the same as `runtime`.
"""
