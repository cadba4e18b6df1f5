"""The engine for regular expressions of level 1. It takes groups from the first way in which a pattern matches."""
