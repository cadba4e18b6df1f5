"""Parses utility statements and resolves their names.

This package may import what `commands` may import, but neither `planning` nor `definitions`.
"""
