"""Writes a manifest, so that RocksDB can open chosen table files. Its binding has no reader for single files.

The manifest is one record of RocksDB's log format, with one version edit. It serves only temporary, read-only views.
"""

import struct
from collections.abc import Iterable
from pathlib import Path
from typing import Final

_NAME: Final = "MANIFEST-000001"
_LOG_NUMBER, _NEXT_FILE, _LAST_SEQUENCE, _NEW_FILE = 2, 3, 4, 100
"""The tags of a version edit."""
_HIGHEST: Final = 1 << 55
"""Exceeds every file number and sequence number."""
_VALUE_TYPE: Final = 1
_FRAGMENT_BYTES: Final = 32768 - 7
_FRAGMENT_TYPES: Final = {(True, True): 1, (True, False): 2, (False, False): 3, (False, True): 4}
"""By whether the fragment is the first and the last of its record."""


def write_manifest(folder: Path, files: Iterable[tuple[str, int, bytes, bytes]]) -> None:
    """Put files into level 0, oldest first. Each is given by its name, size, first key and last key."""
    edit = _varints(_LOG_NUMBER, 0, _NEXT_FILE, _HIGHEST, _LAST_SEQUENCE, _HIGHEST)
    for age, (name, size, first_key, last_key) in enumerate(files, 1):
        edit += _varints(_NEW_FILE, 0, int(Path(name).stem), size)
        edit += _internal_key(first_key, _HIGHEST) + _internal_key(last_key, 0) + _varints(age, age)
    with (folder / _NAME).open("wb") as file:
        for at in range(0, len(edit), _FRAGMENT_BYTES):
            end = at + _FRAGMENT_BYTES
            fragment = bytes([_FRAGMENT_TYPES[at == 0, end >= len(edit)]]) + edit[at:end]
            file.write(struct.pack("<IH", _masked_crc32c(fragment), len(fragment) - 1) + fragment)
    (folder / "CURRENT").write_bytes(f"{_NAME}\n".encode())


def _internal_key(key: bytes, sequence: int) -> bytes:
    return _varints(len(key) + 8) + key + struct.pack("<Q", sequence << 8 | _VALUE_TYPE)


def _varints(*numbers: int) -> bytes:
    return bytes(
        number >> shift & 0x7F | (0x80 if number >> shift > 0x7F else 0)
        for number in numbers
        for shift in range(0, number.bit_length() or 1, 7)
    )


def _masked_crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    crc ^= 0xFFFFFFFF
    return ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF
