"""What all entries of a dictionary have, whatever their kind: a key, an OID, dependencies and a serialized form.

:mod:`.parts` lists the kinds. Deltas and lookups work on this uniform view.
"""
