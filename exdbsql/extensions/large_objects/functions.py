"""The SQL functions. Privileges are checked when an object is opened."""

import os
from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.txn.detached_reads import reader_of
from exdbsql.engine.txn.system.large_objects import LargeObjects
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.extensions.large_objects import descriptors
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError, beyond_range, invalid_argument
from exdbsql.schema.model.objects.large_objects import MAX_BYTES, LargeObject
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_TABLES
from exdbsql.schema.types.pseudo_types import VOID
from exdbsql.schema.types.sql_types import BIGINT, BYTEA, INTEGER, OID, SqlType

_INV_WRITE: Final = 0x20000
_INV_READ: Final = 0x40000


def _permitted(txn: Transaction, one: LargeObject, *privileges: str) -> LargeObject:
    access, user = txn.below.access, txn.given_values.current_user
    for privilege in () if access.is_superuser(user) else privileges:
        one.listed_in(access).require(user, one.key, privilege)
    return one


def _position(position: int) -> int:
    if not 0 <= position <= MAX_BYTES:
        raise invalid_argument(f"invalid large object seek target: {position}")
    return position


# By OID


def _from_bytea(txn: Transaction, oid: int, data: bytes) -> int:
    objects = LargeObjects(txn)
    objects.write(made := objects.create(oid, "lo_from_bytea()"), 0, data)
    return made.oid


def _get(txn: Transaction, oid: int, start: int = 0, length: int = MAX_BYTES) -> bytes:
    if length < 0:
        raise invalid_argument("requested length cannot be negative")
    objects = LargeObjects(txn)
    return objects.read(_permitted(txn, objects.get(oid), "SELECT"), _position(start), length)


def _put(txn: Transaction, oid: int, start: int, data: bytes) -> str:
    objects = LargeObjects(txn)
    objects.lock(oid, "lo_put()")
    objects.write(_permitted(txn, objects.get(oid), "SELECT", "UPDATE"), _position(start), data)
    return ""


def _unlink(txn: Transaction, oid: int) -> int:
    objects = LargeObjects(txn)
    objects.lock(oid, "lo_unlink()")
    one = objects.get(oid)
    one.listed_in(txn.below.access).require_owner(txn.given_values.current_user, one.key)
    descriptors.close_all(txn, oid)
    objects.unlink(one)
    return 1


# By descriptor


def _open(txn: Transaction, oid: int, mode: int) -> int:
    if not mode & (_INV_READ | _INV_WRITE):
        raise invalid_argument(f"invalid flags for opening a large object: {mode}")
    objects = LargeObjects(txn)
    _permitted(txn, objects.get(oid), *(("SELECT", "UPDATE") if mode & _INV_WRITE else ("SELECT",)))
    reader = None if mode & _INV_WRITE else reader_of(txn, LARGE_OBJECT_TABLES if objects.has_written(oid) else ())
    return descriptors.add(txn, descriptors.Descriptor(oid, reader))


def _read(txn: Transaction, number: int, length: int) -> bytes:
    oid, reader, position = descriptors.find(txn, number)
    objects = LargeObjects(reader or txn)
    data = objects.read(objects.get(oid), position, length)
    descriptors.move(txn, number, position + len(data))
    return data


def _for_writing(txn: Transaction, number: int, command: str) -> tuple[LargeObjects, LargeObject]:
    oid, reader, _ = descriptors.find(txn, number)
    if reader is not None:
        message = f"large object descriptor {number} was not opened for writing"
        raise OperationalError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
    objects = LargeObjects(txn)
    objects.lock(oid, command)
    return objects, objects.get(oid)


def _write(txn: Transaction, number: int, data: bytes) -> int:
    (objects, one), position = _for_writing(txn, number, "lowrite()"), _tell(txn, number)
    objects.write(one, position, data)
    descriptors.move(txn, number, position + len(data))
    return len(data)


def _truncate(txn: Transaction, number: int, size: int) -> int:
    objects, one = _for_writing(txn, number, "lo_truncate()")
    objects.truncate(one, size)
    return 0


def _tell(txn: Transaction, number: int) -> int:
    return descriptors.find(txn, number).position


def _seek(txn: Transaction, number: int, offset: int, whence: int) -> int:
    oid, reader, position = descriptors.find(txn, number)
    if whence == os.SEEK_CUR:
        offset += position
    elif whence == os.SEEK_END:
        offset += LargeObjects(reader or txn).get(oid).size
    elif whence != os.SEEK_SET:
        raise invalid_argument(f"invalid whence setting: {whence}")
    descriptors.move(txn, number, _position(offset))
    return offset


def _as_integer(name: str, function: Callable[..., int]) -> Callable[..., int]:
    def call(txn: Transaction, number: int, *arguments: int) -> int:
        if (position := function(txn, number, *arguments)) >= 2**31:
            raise beyond_range(f"{name} result out of range for large-object descriptor {number}")
        return position

    return call


def _function(name: str, args: tuple[SqlType, ...], result: SqlType, function: Callable[..., Any]) -> Function:
    def call(txn: Transaction | None, *arguments: Any) -> Any:
        if txn is None or txn.given_values.locker is None:
            raise NotSupportedError(f"{name} outside a session is not supported")
        return function(txn, *arguments)

    return Function.by(name, args, result, call, with_txn=True, volatility="volatile")


MODULE: Final = Module(
    functions=[
        _function("lo_creat", (INTEGER,), OID, lambda txn, _: LargeObjects(txn).create(0, "lo_creat()").oid),
        _function("lo_create", (OID,), OID, lambda txn, oid: LargeObjects(txn).create(oid, "lo_create()").oid),
        _function("lo_from_bytea", (OID, BYTEA), OID, _from_bytea),
        _function("lo_get", (OID,), BYTEA, _get),
        _function("lo_get", (OID, BIGINT, INTEGER), BYTEA, _get),
        _function("lo_put", (OID, BIGINT, BYTEA), VOID, _put),
        _function("lo_unlink", (OID,), INTEGER, _unlink),
        _function("lo_open", (OID, INTEGER), INTEGER, _open),
        _function("lo_close", (INTEGER,), INTEGER, descriptors.close),
        _function("loread", (INTEGER, INTEGER), BYTEA, _read),
        _function("lowrite", (INTEGER, BYTEA), INTEGER, _write),
        _function("lo_lseek", (INTEGER, INTEGER, INTEGER), INTEGER, _as_integer("lo_lseek", _seek)),
        _function("lo_lseek64", (INTEGER, BIGINT, INTEGER), BIGINT, _seek),
        _function("lo_tell", (INTEGER,), INTEGER, _as_integer("lo_tell", _tell)),
        _function("lo_tell64", (INTEGER,), BIGINT, _tell),
        _function("lo_truncate", (INTEGER, INTEGER), INTEGER, _truncate),
        _function("lo_truncate64", (INTEGER, BIGINT), INTEGER, _truncate),
    ],
)
