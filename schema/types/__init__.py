"""SQL types, their conversions and their binary encoding."""
