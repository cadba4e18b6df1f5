"""Runs a function on an empty call stack, so that its outcome does not depend on the caller's stack depth."""

from collections.abc import Callable

from exdbsql.schema.threads.supervisor import PROCESS


def with_room[T](work: Callable[[], T]) -> T:
    """Run `work` on the empty stack of a new thread, and return its result or raise its exception.

    Raises:
        MemoryError: there is no memory for such a thread.
    """
    results: list[T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            results.append(work())
        except BaseException as error:  # noqa: BLE001  whatever it is belongs to the caller
            errors.append(error)

    try:
        thread = PROCESS.start("deep-statement", run)
    except RuntimeError as error:
        raise MemoryError(f"cannot start a thread: {error}") from error
    thread.join()
    if errors:
        raise errors[0]
    return results[0]
