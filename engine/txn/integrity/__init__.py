"""The constraints that concern several rows: PRIMARY KEY, UNIQUE, EXCLUDE and FOREIGN KEY.

A statement checks them in its snapshot. The commit and certification check them again in the latest version, with the
code that :mod:`.table_code` generates.
"""
