"""Reads and writes the bytes of one backup at a path, at a URL or in an open file."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from io import TextIOBase
from itertools import chain
from pathlib import Path
from typing import BinaryIO, cast

from exdbsql.backup.encryption import AGE_MAGIC, Keys
from exdbsql.backup.files import as_path, atomic_file, blocks, file_errors, write_all
from exdbsql.backup.information import Place
from exdbsql.backup.stores import ObjectStore, is_url, open_store, spooled
from exdbsql.schema.errors import InvalidParameterError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.sqlstate import UNDEFINED_FILE


def name_of(place: Place) -> Path | str:
    """The path of a local place, or the name of another for messages."""
    if is_url(place):
        return open_store(str(place)).location
    if isinstance(place, TextIOBase):
        raise InvalidParameterError("path: the file must be open in binary mode")
    if hasattr(place, "read"):
        return name if isinstance(name := getattr(place, "name", None), str) else "<stream>"
    return as_path(place)


def save(place: Place, chunks: Iterable[bytes], keys: Keys, check_replaced: Callable[[bytes], None]) -> None:
    """Write the chunks. `check_replaced` gets the first block of what they would replace, and may raise an error."""
    name = name_of(place)
    if isinstance(name, Path):
        with atomic_file(name) as write:
            if strict_paths.exists(name):
                with name.open("rb") as old:
                    check_replaced(next(blocks(old), b""))
            keys.encrypt(chunks, write)
    elif isinstance(place, str):
        store, key = _object(place, keys)
        try:
            check_replaced(next(store.stream(key), b""))
        except OperationalError as error:
            if error.sqlstate != UNDEFINED_FILE:
                raise
        store.put(key, chunks)
    else:
        file = cast(BinaryIO, place)
        with file_errors(Path(name)):
            keys.encrypt(chunks, lambda data: write_all(file, data))
            file.flush()


@contextmanager
def opened(place: Place, keys: Keys) -> Iterator[BinaryIO]:
    """The decrypted contents as a seekable file. All but a plain local file are copied to the temporary directory."""
    name = name_of(place)
    with ExitStack() as stack:
        if is_url(place):
            store, key = _object(str(place), keys)
            file = stack.enter_context(store.open(key))
        else:
            with file_errors(Path(name)):
                file = stack.enter_context(name.open("rb")) if isinstance(name, Path) else cast(BinaryIO, place)
                start = b"".join(file.read(1) for _ in AGE_MAGIC)  # An unbuffered pipe may return less than asked.
            if start == AGE_MAGIC or file is place or not file.seekable():
                file = stack.enter_context(spooled(str(name), chain([start], blocks(file)), keys))
        yield file


def _object(url: str, keys: Keys) -> tuple[ObjectStore, str]:
    address, mark, options = url.partition("?")
    folder, _, name = address.rpartition("/")
    if not name or folder.endswith("/"):
        raise InvalidParameterError(f"{address} does not end with the name of an object")
    return open_store(folder + mark + options, keys), name
