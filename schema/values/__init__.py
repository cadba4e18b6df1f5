"""Python classes and text formats of the SQL values that Python lacks."""
