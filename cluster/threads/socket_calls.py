"""``recv`` and ``send`` for non-blocking sockets that do not release the GIL.

Python's socket methods release the GIL, and regaining it can take a full switch interval if another thread is busy.
These calls take microseconds. They come from ``schema/c_calls.c`` in the compiled build and from the C library
otherwise. Python's methods are the fallback.
"""

import ctypes
import errno
import os
import socket
from collections.abc import Callable
from typing import Any, Final, cast

from exdbsql.schema.base.c_module import c_calls

_AGAIN: Final = frozenset({errno.EAGAIN, errno.EWOULDBLOCK, errno.EINTR})
_BUFFER_BYTES: Final = 256 * 1024

Receive = Callable[[int, int], bytes | None]
Send = Callable[[int, bytes], int | None]


def _python_receive(descriptor: int, size: int) -> bytes | None:
    try:
        return os.read(descriptor, size)
    except BlockingIOError:
        return None
    except OSError:
        return b""


def _python_send(descriptor: int, data: bytes) -> int | None:
    try:
        return os.write(descriptor, data)
    except BlockingIOError:
        return 0
    except OSError:
        return None


def _find() -> tuple[Any, Any, int] | None:
    try:
        library = ctypes.PyDLL(None, use_errno=True)
        recv, send, flags = library.recv, library.send, int(socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL)
    except (OSError, AttributeError, TypeError):
        return None
    recv.argtypes = (ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    send.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int)
    recv.restype = send.restype = ctypes.c_ssize_t
    return recv, send, flags


def receiver(buffer_bytes: int = _BUFFER_BYTES) -> Receive:
    """Return a function that reads up to a given number of bytes.

    It returns b"" on end of stream or error, and None if no data is available. It owns a buffer, so it is not
    thread-safe.
    """
    if c_calls is not None:
        return cast(Receive, c_calls.receive)
    found = _find()
    if found is None:
        return _python_receive
    recv, _, flags = found
    room = bytearray(buffer_bytes)
    received, buffer = memoryview(room), (ctypes.c_char * buffer_bytes).from_buffer(room)

    def receive(descriptor: int, size: int) -> bytes | None:
        count = recv(descriptor, buffer, min(size, buffer_bytes), flags)
        if count < 0:
            return None if ctypes.get_errno() in _AGAIN else b""
        return received[:count].tobytes()

    return receive


def _sender() -> Send:
    if c_calls is not None:
        return cast(Send, c_calls.send)
    found = _find()
    if found is None:
        return _python_send
    _, send_bytes, flags = found

    def send(descriptor: int, data: bytes) -> int | None:
        count: int = send_bytes(descriptor, data, len(data), flags)
        if count < 0:
            return 0 if ctypes.get_errno() in _AGAIN else None
        return count

    return send


send: Final[Send] = _sender()
"""How many bytes the operating system took; None where the connection is broken."""
