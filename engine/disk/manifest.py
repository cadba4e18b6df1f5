"""Writes a manifest, so that RocksDB can open chosen table files. Its binding has no reader for single files.

The manifest is one record of RocksDB's log format, with one version edit. It serves only temporary, read-only views.
"""

import json
import struct
import zlib
from collections.abc import Iterable, Mapping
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

Listed = tuple[str, int, bytes, bytes, int]
"""A file's name, size, first key, last key and sequence number, which is 0 if its keys have their own."""

SEQUENCES: Final = "SEQUENCES"
"""Only the manifest tells the age of an ingested file. A saved copy repeats it in this file, which only a salvage reads."""


def write_sequences(folder: Path, sequences: Mapping[str, int]) -> None:
    """Write `SEQUENCES`, if any file has a number."""
    if known := {name: number for name, number in sequences.items() if number}:
        (folder / SEQUENCES).write_bytes(zlib.compress(json.dumps(known).encode()))  # for its checksum


def read_sequences(folder: Path) -> dict[str, int] | None:
    """The inverse of `write_sequences`. Return None if the file is damaged."""
    try:
        return dict(json.loads(zlib.decompress((folder / SEQUENCES).read_bytes())))
    except (OSError, zlib.error) as problem:
        return {} if isinstance(problem, FileNotFoundError) else None


def write_manifest(folder: Path, files: Iterable[Listed]) -> None:
    """Put files into level 0. Only a cursor reads them in the right order."""
    edit = _varints(_LOG_NUMBER, 0, _NEXT_FILE, _HIGHEST, _LAST_SEQUENCE, _HIGHEST)
    for name, size, first_key, last_key, sequence in files:
        edit += _varints(_NEW_FILE, 0, int(Path(name).stem), size)
        edit += _internal_key(first_key, _HIGHEST) + _internal_key(last_key, 0) + _varints(sequence, sequence)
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
