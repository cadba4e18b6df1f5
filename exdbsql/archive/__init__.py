"""Continuous archiving, and the restore of any archived moment. A database without an archive does not import this."""
