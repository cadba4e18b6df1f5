"""Escapes control characters, so that a value cannot drive the terminal."""


def visible(text: str) -> str:
    """Returns `text` with control characters, including tabs and line breaks, written as escapes."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else _escape(char) for char in text)


def _escape(char: str) -> str:
    named = {"\t": "\\t", "\n": "\\n", "\r": "\\r"}
    code = ord(char)
    return named.get(char) or (f"\\x{code:02x}" if code < 256 else f"\\u{code:04x}")
