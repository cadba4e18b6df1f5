"""Reads the dumps of MySQL and MariaDB."""
