"""The decoding of users' files."""

import pytest

from exdbsql.schema.files.encodings import Decoder, decode_file, file_encoding, read_text

TEXT = "a\r\né😀\rb\n"


@pytest.mark.parametrize("declared", ["utf-8", "cp1252", "utf-16"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_mark_selects_the_encoding(encoding, declared):
    data, decoder = f"\ufeff{TEXT}".encode(encoding), Decoder(declared)
    assert "".join(decoder.decode(bytes([byte])) for byte in data) == decode_file(data, declared) == TEXT
    assert file_encoding(data, declared) == decoder.encoding == encoding


@pytest.mark.parametrize("data", [b"", b"a", b"\x80\xe9\x9d!"])
def test_latin1_is_not_the_code_page_of_windows(data):
    assert decode_file(data, "iso8859-1") == data.decode("latin-1")
    assert file_encoding(data, "iso8859-1") == "iso8859-1"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"a\r\nb\r\xe9", r"line 3 is not UTF-8 text \(byte 0xe9\)"),
        (b"\xef\xbb\xbfa\n\xe9", r"line 2 is not UTF-8 text \(byte 0xe9\)"),
        ("\ufeffa\nb".encode("utf-16-le")[:-1], r"line 2 is not UTF-16-LE text \(byte 0x62\)"),
    ],
)
def test_an_invalid_byte_is_reported_at_its_line(data, message):
    with pytest.raises(UnicodeError, match=message):
        decode_file(data)


def test_read_text_gives_line_feeds(tmp_path):
    (path := tmp_path / "a").write_bytes(TEXT.encode("utf-16"))
    assert read_text(path) == "a\né😀\nb\n"
