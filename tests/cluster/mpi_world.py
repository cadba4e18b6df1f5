"""An MPI job within one process, for `tests/cluster/transport/test_mpi_network.py`: messages by rank, in order, that arrive when the test lets them."""

import time
from collections import deque
from collections.abc import Callable

from exdbsql.cluster.transport.mpi_job import Arrival


class Message:
    """One on its way; it is also its own request, of the sender's and of the receiver's."""

    def __init__(self, sender: int, data: bytes, until_taken: bool) -> None:
        self.sender, self.data, self.until_taken = sender, data, until_taken
        self.is_taken = False
        self.is_late = False


class WorldJob:
    """What `MpiJob` is for one process; see there.

    Attributes:
        inbox: messages to this process that it has not taken in.
        is_late: messages are seen by it before they are there.
        is_dead: nobody reaches it.
    """

    def __init__(self, rank: int, jobs: list[WorldJob]) -> None:
        self.rank, self.size = rank, len(jobs)
        self.jobs = jobs
        self.gone: set[int] = set()
        self.inbox: deque[Message] = deque()
        self.late: list[Message] = []
        self.is_late = self.is_dead = False
        self.farewell: Callable[[], None] = lambda: None

    def take(self, farewell: Callable[[], None]) -> None:
        self.farewell = farewell

    def give_back(self) -> None:
        pass

    def send(self, rank: int, data: bytes, until_taken: bool = False) -> Message:
        if self.jobs[rank].is_dead:
            raise ConnectionError(f"rank {rank} is dead")
        message = Message(self.rank, data, until_taken)
        self.jobs[rank].inbox.append(message)
        return message

    def is_over(self, request: Message) -> bool:
        if request in self.late:
            return not request.is_late
        return request.is_taken or not request.until_taken

    def next_arrival(self, fetches: int = 1) -> Arrival | None:
        if not self.inbox:
            return None
        message = self.inbox.popleft()
        message.is_taken = True
        if self.is_late:
            message.is_late = True
            self.late.append(message)
        return Arrival(message.sender, bytearray(message.data), message if self.is_late else None)

    def next_message(self, deadline: float) -> Arrival | None:
        assert deadline > time.monotonic() - 60
        return self.next_arrival()

    def let_arrive(self) -> None:
        """What was seen before is there now."""
        for message in self.late:
            message.is_late = False


def world(size: int) -> list[WorldJob]:
    """The processes of a job."""
    jobs: list[WorldJob] = [None] * size  # type: ignore[list-item]  # filled below: each knows all
    for rank in range(size):
        jobs[rank] = WorldJob(rank, jobs)
    return jobs
