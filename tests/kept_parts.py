"""Reads frames in parts without a link."""

from exdbsql.cluster.transport.frames import PART


def with_kept_parts(reader, data):
    """Feed a reader, and complete the frames that a link would leave to the disk's thread."""
    return [
        reader.decode(frame[1].checked(frame[1].read())) if frame[0] == PART else frame for frame in reader.feed(data)
    ]
