"""The data dictionary: all definitions of a database as one immutable value. Start with :mod:`.dictionary`.

A dictionary holds :mod:`.objects`, whose expressions are canonical :mod:`.text`, and treats them uniformly as
:mod:`.entries`. DDL :mod:`.statements` lead from one dictionary to the next, and logs store the :mod:`.delta`.
"""
