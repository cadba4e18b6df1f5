"""A temporary map in a key space, for work that would otherwise keep a dict entry per row."""

from collections.abc import Iterable, Iterator
from typing import Any

from exdbsql.engine.disk.key_space import Spaces
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.key_encoding import encode_key


class SpilledMap:
    """Maps SQL keys to packable values. Its methods are those of a dict, but it cannot list its keys."""

    def __init__(self, spaces: Spaces) -> None:
        self._space = spaces.new_space()
        self._is_used = False

    def __bool__(self) -> bool:
        return self._is_used

    def __contains__(self, key: object) -> bool:
        return self._is_used and self._space.get(encode_key(key)) is not None

    def get(self, key: Any, default: Any, /) -> Any:
        data = self._space.get(encode_key(key))
        return default if data is None else unpack(data, use_list=False)

    def update(self, items: Iterable[tuple[Any, Any]], /) -> None:
        if pairs := [(encode_key(key), pack(value)) for key, value in items]:
            self._is_used = True
            self._space.write(pairs)

    def values(self) -> Iterator[Any]:
        """Yield the values in the order of their keys."""
        return (unpack(data, use_list=False) for _, batch in self._space.batches() for data in batch)
