"""Opens the listening TCP sockets of the SQL, cluster and HTTP ports.

Each address family has its own socket. ``[::]`` therefore admits no IPv4 client, and no peer has an IPv4-mapped address.
"""

import asyncio
import errno
from collections.abc import Callable
from functools import partial
from typing import Any, Final

ALL_ADDRESSES: Final = "*"
"""The host that stands for all IPv4 and IPv6 addresses, as in PostgreSQL. A family that the system lacks is left out."""


async def listen_at(make: Callable[[], asyncio.BaseProtocol], host: str, port: int, **options: Any) -> asyncio.Server:
    """Listen at each address of `host`. Port 0 takes one port that is free at all of them. Raises OSError.

    The options are those of ``loop.create_server``.
    """
    create = partial(asyncio.get_running_loop().create_server, make, None if host == ALL_ADDRESSES else host, **options)
    while True:
        server = await create(port)
        ports = {one.getsockname()[1] for one in server.sockets}
        if len(ports) == 1:
            return server
        server.close()
        try:
            return await create(ports.pop())
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
