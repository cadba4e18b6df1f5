"""Optional encryption in the age format. A writer needs only public keys, which age calls recipients."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from exdbsql.backup.files import Write, as_path, extra, file_errors
from exdbsql.backup.information import PathName
from exdbsql.schema.errors import InvalidParameterError, OperationalError
from exdbsql.schema.files.encodings import decode_file
from exdbsql.schema.sqlstate import DATA_CORRUPTED

AGE_MAGIC: Final = b"age-encryption.o"
_IDENTITY_BYTES: Final = 1 << 20


class Keys:
    """The `recipients` for which data is encrypted, and the `identity` file whose secret keys decrypt it.

    Raises:
        InvalidParameterError: a key is malformed. The message never quotes it.
    """

    def __init__(self, recipients: str | Sequence[str] = (), identity: PathName | None = None) -> None:
        texts = recipients if isinstance(recipients, list | tuple) else [recipients]
        self.recipients = [_key("Recipient", text, "recipient: expected an age public key (age1...)") for text in texts]
        self._identities = []
        if identity is not None:
            if "AGE-SECRET-KEY-1" in str(identity):
                raise InvalidParameterError("identity: expected the name of a file, not the key itself")
            with file_errors(path := as_path(identity, "identity")), path.open("rb") as file:
                content = decode_file(file.read(_IDENTITY_BYTES), errors="replace")
            problem = f"identity: {path} must contain age secret keys (AGE-SECRET-KEY-1...), one per line"
            secrets = [line for line in map(str.strip, content.splitlines()) if line and not line.startswith("#")]
            self._identities = [_key("Identity", text, problem) for text in secrets or [""]]

    def encrypt(self, chunks: Iterable[bytes], write: Write) -> None:
        """Write the chunks, encrypted if there are recipients."""
        if self.recipients:
            _Filter(chunks, write).run(_age().encrypt_io, self.recipients)
        else:
            for chunk in chunks:
                write(chunk)

    def decrypt(self, name: str, chunks: Iterable[bytes], write: Write) -> None:
        """Write the plain text of the age file `name`. Raise XX001 if it is damaged."""
        hint = "Give the file with its secret key as the identity (--identity)."
        if not self._identities:
            raise InvalidParameterError(f"{name} is encrypted", hint=hint)
        try:
            _Filter(chunks, write).run(_age().decrypt_io, self._identities)
        except _AgeError as problem:
            if "No matching keys" in str(problem):
                raise InvalidParameterError(f"{name} is encrypted for another key", hint=hint) from None
            raise OperationalError(f"{name} is damaged: it cannot be decrypted", sqlstate=DATA_CORRUPTED) from problem


def _age() -> Any:
    return extra("pyrage")


def _key(kind: str, text: object, problem: str) -> object:
    age = _age()
    try:
        return getattr(age.x25519, kind).from_str(text)
    except age.RecipientError, age.IdentityError, TypeError, ValueError:
        raise InvalidParameterError(problem) from None


class _AgeError(Exception):
    """An error of pyrage itself."""


class _Filter:
    """The input and output of pyrage, which turns their errors into text and ignores that of the last write."""

    def __init__(self, chunks: Iterable[bytes], write: Write) -> None:
        self._chunks, self._write = filter(None, chunks), write
        self._rest = memoryview(b"")
        self._error: BaseException | None = None

    def run(self, convert: Callable[..., object], keys: list[object]) -> None:
        try:
            convert(self, self, keys)
        except Exception as problem:  # noqa: BLE001 - pyrage has no base class
            self._error = self._error or _AgeError(problem)
        if self._error is not None:
            raise self._error

    def read(self, size: int) -> bytes:
        rest = self._rest or memoryview(self._call(next, self._chunks, b""))
        self._rest = rest[size:]
        return bytes(rest[:size])

    def write(self, data: bytes) -> int:
        self._call(self._write, data)
        return len(data)

    def _call(self, function: Callable[..., Any], *arguments: object) -> Any:
        try:
            if self._error is None:
                return function(*arguments)
        except BaseException as error:  # noqa: BLE001 - `run` raises it
            self._error = error
        raise _AgeError
