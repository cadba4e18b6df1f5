"""Named objects in a folder or in an object store. An object appears complete or not at all.

Names are relative and separated by slashes. Failures are OperationalError: 58P01 for a missing object, 58P02 for an
existing one, XX001 for damaged encryption, and otherwise those of file access. Threads may share a store.
"""

import os
import re
import secrets
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from datetime import timedelta
from itertools import chain
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import Any, BinaryIO, Final, cast
from urllib.parse import parse_qsl

from exdbsql.backup.encryption import AGE_MAGIC, Keys
from exdbsql.backup.files import BLOCK_BYTES, UNFINISHED, Write, as_path, atomic_file, blocks, extra, file_errors
from exdbsql.backup.information import PathName
from exdbsql.schema.errors import Error, InvalidParameterError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import make_folder, sync_folder
from exdbsql.schema.sqlstate import DUPLICATE_FILE, IO_ERROR, UNDEFINED_FILE

PART_BYTES: Final = 8 << 20
"""A larger object is uploaded in parts of this size."""
_URL: Final = re.compile(r"((?:s3|gs|az)://[\w.-]+)((?:/[^/?#\0-\x1f]+)*)/?(?:\?(.*))?", re.ASCII)
_REPEATABLE_BYTES: Final = 4 * PART_BYTES
"""Two parts are under way at a time, so a refusal of the first one is known before so much is written."""
_LACKS_CONDITIONS: Final = re.compile(r"status code: 501|<Code>NotImplemented<|not yet implemented", re.IGNORECASE)
_WANTS_CHECKSUM: Final = re.compile(r"status code: 4\d\d.*(?:checksum|content-?md5)", re.IGNORECASE | re.DOTALL)
_OPTIONS: Final = {
    "endpoint": r"https?://([\w.-]+|\[[\da-fA-F:]+\])(:\d{1,5})?(/[\w./-]*)?",
    "region": r"[\w-]+",
    "timeout": r"[1-9]\d{0,4}",
}


class ObjectStore(ABC):
    """A place for objects. `location` names it in messages, and contains no secret."""

    def __init__(self, location: str, keys: Keys) -> None:
        self.location, self.keys = location, keys

    def describe(self, name: str) -> str:
        """The path or URL of an object."""
        return f"{self.location}/{name}"

    def put(self, name: str, chunks: Iterable[bytes], *, create: bool = False, head: bytes = b"") -> int:
        """Store an object durably, and return its size. After an exception from `chunks`, nothing is stored.

        `create` refuses to replace an object. In an object store, that excludes a concurrent writer only for objects
        below `PART_BYTES`, and only if the server has conditional writes. A put that failed may still have happened.
        `head` precedes the chunks, and is never encrypted.
        """
        size = 0

        def counted(data: bytes) -> None:
            nonlocal size
            size += len(data)
            write(data)

        with self._writing(name, create) as write:
            counted(head)
            self.keys.encrypt(chunks, counted)
        return size

    def has_conditional_writes(self) -> bool:
        """Whether `create` excludes a concurrent writer. The first call may write and delete a small object."""
        return True

    def open(self, name: str) -> AbstractContextManager[BinaryIO]:
        """The decrypted object as a seekable file."""
        return spooled(self.describe(name), self.stream(name), self.keys)

    def list(self, folder: str = "", after: str = "") -> Iterator[str]:
        """The names of `sizes`."""
        return (name for name, _ in self.sizes(folder, after))

    def sizes(self, folder: str, after: str) -> Iterator[tuple[str, int]]:
        """The objects at any depth in `folder` whose full names sort after `after`, in order.

        It reads one whole folder at a time, because some servers do not sort, and then skip objects after an offset.
        """
        for name, size in sorted(self._children(folder and folder.rstrip("/") + "/")):
            if not name.endswith("/"):
                yield from [(name, size)] if name > after else []
            elif name > after or after.startswith(name):
                yield from self.sizes(name, after)

    @abstractmethod
    def size(self, name: str) -> int | None:
        """The stored size of an object, or None if it does not exist."""

    @abstractmethod
    def stream(self, name: str) -> Iterator[bytes]:
        """The bytes of an object as they are stored."""

    @abstractmethod
    def _children(self, folder: str) -> Iterator[tuple[str, int]]:
        """The names and sizes in a folder, in any order. The names of folders end with a slash."""

    @abstractmethod
    def delete(self, name: str) -> None:
        """Remove an object if it exists."""

    @abstractmethod
    def _writing(self, name: str, create: bool) -> AbstractContextManager[Write]: ...

    def _missing(self, name: str) -> OperationalError:
        return OperationalError(f"{self.describe(name)} does not exist", sqlstate=UNDEFINED_FILE)

    def _exists(self, name: str) -> OperationalError:
        return OperationalError(f"{self.describe(name)} already exists", sqlstate=DUPLICATE_FILE)


def is_url(location: object) -> bool:
    """Whether a location is meant for an object store."""
    return isinstance(location, str) and location.startswith(("s3:/", "gs:/", "az:/"))


def open_store(location: PathName, keys: Keys | None = None, option: str = "path") -> ObjectStore:
    """The store at a path or URL. This checks the location, and neither contacts nor creates it."""
    if is_url(location):
        return _Bucket(str(location), keys or Keys(), option)
    return _Folder(str(as_path(location, option).absolute()), keys or Keys())


@contextmanager
def spooled(name: str, chunks: Iterator[bytes], keys: Keys) -> Iterator[BinaryIO]:
    """Copy the chunks to an unnamed temporary file, and decrypt them if they are encrypted."""
    first = next(chunks, b"")
    with file_errors(Path(gettempdir())), TemporaryFile() as file:
        if first.startswith(AGE_MAGIC):
            keys.decrypt(name, chain([first], chunks), file.write)
        else:
            file.writelines(chain([first], chunks))
        file.seek(0)
        yield cast(BinaryIO, file)


class _Folder(ObjectStore):
    def stream(self, name: str) -> Iterator[bytes]:
        with file_errors(path := Path(self.location, name)):
            try:
                with path.open("rb") as file:
                    yield from blocks(file)
            except FileNotFoundError:
                raise self._missing(name) from None

    def size(self, name: str) -> int | None:
        with file_errors(path := Path(self.location, name)), suppress(FileNotFoundError):
            return path.stat().st_size
        return None

    def _children(self, folder: str) -> Iterator[tuple[str, int]]:
        with file_errors(path := Path(self.location, folder)), suppress(FileNotFoundError), os.scandir(path) as entries:
            for entry in entries:
                if not entry.name.endswith((UNFINISHED, "lost+found")):
                    with suppress(FileNotFoundError):
                        yield folder + entry.name + "/" * entry.is_dir(), entry.stat().st_size

    def delete(self, name: str) -> None:
        with file_errors(path := Path(self.location, name)), suppress(FileNotFoundError):
            path.unlink()
            sync_folder(path.parent)
            with suppress(OSError):  # not empty
                for leftover in strict_paths.glob(path.parent, f"*{UNFINISHED}"):  # of a crash
                    if time.time() - leftover.stat().st_mtime > timedelta(days=1).total_seconds():
                        leftover.unlink()
                for parent in path.parents[: name.count("/")]:
                    parent.rmdir()

    @contextmanager
    def _writing(self, name: str, create: bool) -> Iterator[Write]:
        with file_errors(path := Path(self.location, name)):
            if not strict_paths.is_dir(path.parent):
                make_folder(path.parent)
        try:
            with atomic_file(path, replace=not create) as write:
                yield write
        except OperationalError as error:
            if isinstance(error.__cause__, FileExistsError):
                raise self._exists(name) from None
            raise


class _Bucket(ObjectStore):
    def __init__(self, url: str, keys: Keys, option: str) -> None:
        found = _URL.fullmatch(url)
        options = dict(parse_qsl(found[3] or "", keep_blank_values=True)) if found else {}
        if not found or not all(re.fullmatch(_OPTIONS.get(key, "(?!)"), options[key], re.ASCII) for key in options):
            raise InvalidParameterError(
                f"{option}: expected {url[:2]}://BUCKET/PATH, optionally with ?endpoint=URL&region=NAME&timeout=SECONDS",
                hint="Credentials come from the environment, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
            )
        super().__init__(found[1] + found[2], keys)
        self._library = extra("obstore")
        timeout = timedelta(seconds=int(options.pop("timeout", 30)))
        # `timeout` would limit a whole download. `read_timeout` limits silence.
        client: dict[str, object] = {"timeout": timedelta(days=7), "read_timeout": timeout, "connect_timeout": timeout}
        if url.startswith("s3"):  # With client options, obstore ignores AWS_ALLOW_HTTP.
            given = (os.environ.get(f"AWS_ENDPOINT{suffix}") for suffix in ("_URL_S3", "_URL", ""))
            if endpoint := options.pop("endpoint", None) or next(filter(None, given), None):
                options["endpoint"], client["allow_http"] = endpoint, endpoint.startswith("http:")
                if os.environ.get("AWS_ENDPOINT_URL_S3", endpoint) != endpoint:  # obstore would prefer it.
                    raise InvalidParameterError(f"{option}: the endpoint differs from AWS_ENDPOINT_URL_S3")
            options["disable_bulk_delete"] = "true"  # Some stores lack DeleteObjects, and each call names one object.
        self._options, self._is_conditional = options, cast(bool | None, None)
        self._settings = {"client_options": client, "retry_config": {"max_retries": 4, "retry_timeout": timeout}}
        with self._errors(""):
            self._client = self._library.store.from_url(self.location, config=options, **self._settings)

    def has_conditional_writes(self) -> bool:
        if self._is_conditional is None:  # Some servers ignore the condition, so only a refusal proves it.
            name = f"probe-{secrets.token_hex(8)}"
            with self._errors(name):
                try:
                    self._put(name, b"", create=True)
                    if self._is_conditional is None:
                        self._put(name, b"", create=True)
                    self._is_conditional = False
                except self._library.exceptions.AlreadyExistsError:
                    self._is_conditional = True
                finally:
                    with suppress(Error):
                        self.delete(name)
        return self._is_conditional

    def stream(self, name: str) -> Iterator[bytes]:
        with self._errors(name):
            yield from map(bytes, self._client.get(name).stream(BLOCK_BYTES))

    def size(self, name: str) -> int | None:
        with self._errors(name), suppress(FileNotFoundError):
            return int(self._client.head(name)["size"])
        return None

    def _children(self, folder: str) -> Iterator[tuple[str, int]]:
        with self._errors(folder):
            found = self._client.list_with_delimiter(folder or None)
        yield from ((one["path"], one["size"]) for one in found["objects"] if f"{one['path']}/".lstrip("/") != folder)
        yield from ((f"{name}/", 0) for name in found["common_prefixes"])

    def delete(self, name: str) -> None:
        with self._errors(name), suppress(FileNotFoundError):
            self._client.delete(name)

    @contextmanager
    def _writing(self, name: str, create: bool) -> Iterator[Write]:
        pending, upload, client = bytearray(), None, self._client
        sent: list[bytes] | None = []

        def send(pieces: list[bytes], *, is_last: bool) -> None:
            nonlocal upload, client
            try:
                upload = upload or self._library.open_writer(client, name, buffer_size=PART_BYTES, max_concurrency=2)
                for piece in pieces:
                    upload.write(piece)
                if is_last:
                    upload.close()
            except (self._library.exceptions.BaseError, OSError) as problem:
                if not self._adds_checksums(client, problem) or sent is None:
                    raise
                upload, client = None, self._client
                send(sent, is_last=is_last)

        def write(data: bytes, *, is_last: bool = False) -> None:
            nonlocal sent
            pending.extend(data)
            if is_last or len(pending) >= (BLOCK_BYTES if upload else PART_BYTES):
                piece = bytes(pending)
                pending.clear()
                sent = [*sent, piece] if sent is not None and sum(map(len, sent)) < _REPEATABLE_BYTES else None
                with self._errors(name):
                    send([piece], is_last=is_last)

        if create and self.size(name) is not None:
            raise self._exists(name)
        yield write
        if upload is None:
            with self._errors(name):
                self._put(name, bytes(pending), create=create)
        else:
            write(b"", is_last=True)

    def _put(self, name: str, data: bytes, *, create: bool) -> None:
        """Repeat the request in the form that the server takes, and keep that form."""
        client, has_condition = self._client, create and self._is_conditional is not False
        try:
            client.put(name, data, mode="create" if has_condition else "overwrite", use_multipart=False)
        except (self._library.exceptions.BaseError, OSError, NotImplementedError) as problem:
            # The library raises NotImplementedError for a mode that the store lacks.
            if has_condition and _LACKS_CONDITIONS.search(str(problem)):
                self._is_conditional = False
            elif not self._adds_checksums(client, problem):
                raise
            self._put(name, data, create=create)

    def _adds_checksums(self, client: Any, problem: Exception) -> bool:
        """Whether the server has demanded a checksum from a client without them. Other servers may refuse one."""
        is_plain = self.location.startswith("s3") and "checksum_algorithm" not in client.config
        if is_wanted := bool(is_plain and _WANTS_CHECKSUM.search(str(problem))):
            options = self._options | {"checksum_algorithm": "SHA256"}
            self._client = self._library.store.from_url(self.location, config=options, **self._settings)
        return is_wanted

    @contextmanager
    def _errors(self, name: str) -> Iterator[None]:
        try:
            yield
        except self._library.exceptions.AlreadyExistsError:
            raise self._exists(name) from None
        except (self._library.exceptions.BaseError, OSError, ValueError) as problem:
            if "<Code>NoSuchUpload<" in str(problem):  # Also from the abort that follows a failure, which it hides.
                raise OperationalError(
                    f"{self.describe(name)}: the store lost the upload, or did not complete it in time",
                    sqlstate=IO_ERROR,
                    hint="A store that is slow to join the parts of a large object needs timeout=SECONDS in the URL.",
                ) from None
            if isinstance(problem, FileNotFoundError) and "NoSuchBucket" not in str(problem):
                raise self._missing(name) from None
            raise OperationalError(f"{self.describe(name)}: {_reason(str(problem))}", sqlstate=IO_ERROR) from None
        except BaseException as problem:
            if type(problem).__name__ != "PanicException":  # No module exports this class of Rust extensions.
                raise
            raise OperationalError(f"{self.location}: invalid endpoint or credentials", sqlstate=IO_ERROR) from None


def _reason(text: str) -> str:
    """Summarize an error of obstore. A server's answer and the query of a URL can repeat credentials."""
    if status := re.search(r"status code: (\d+[\w ]*)", text):
        code = re.search(r"<Code>(\w+)</Code>", text)
        return f"the store answered {status[1]}" + (f" ({code[1]})" if code else "")
    summary = re.sub(r"\?\S+|(?<=//)\S+@", "", text.partition("\n")[0])
    cause = re.search(r'message: "([\w ]+)"|(TimedOut|InvalidCertificate|dns error)', text)
    return summary + (f" ({cause[1] or cause[2]})" if cause else "")
