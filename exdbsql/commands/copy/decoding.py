"""Decodes the stream of COPY FROM. A byte order mark at its start selects the encoding and is not data."""

import codecs

from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, LONGEST_MARK, marked_encoding


class Decoder:
    """Turns pieces that are cut anywhere into text.

    Attributes:
        encoding: Python's name of the encoding in use.
    """

    def __init__(self, encoding: str) -> None:
        self.encoding = encoding
        self._decoder = codecs.getincrementaldecoder(encoding)()
        self._start: bytes | None = b"" if encoding == "utf-8" else None
        self._has_text = False

    def decode(self, data: bytes | str, last: bool) -> str:
        """The text that is complete so far; UnicodeError for bytes that the encoding does not have."""
        if isinstance(data, str):
            text = self._decode_bytes(b"", True) + data if self._start is not None else data
        else:
            text = self._decode_bytes(data, last)
        if text and not self._has_text:
            self._has_text = True
            return text.removeprefix(BYTE_ORDER_MARK)
        return text

    def _decode_bytes(self, data: bytes, last: bool) -> str:
        if self._start is not None:
            data = self._start + data
            if len(data) < LONGEST_MARK and not last and data[:1] in b"\0\xfe\xff":
                self._start = data
                return ""
            self._start = None
            self.encoding = marked_encoding(data) or self.encoding
            self._decoder = codecs.getincrementaldecoder(self.encoding)()
        return self._decoder.decode(data, last)
