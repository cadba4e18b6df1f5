"""Operators that keep their rows in temporary files once they exceed a `WorkArea`.

`sorting` is an external merge sort. `hashing` and `hash_file` sort by hash value, which brings equal keys together.
An operator whose rows fit opens no file.

This package may import the same as `runtime`.
"""
