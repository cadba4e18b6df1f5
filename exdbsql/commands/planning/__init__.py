"""The statement cache, and the parts that turn SQL text into a cached plan.

This package may import what `commands` may import, but not `definitions`.
"""
