"""Key hashes, which must match those of every other client. proto/clients/partitioner.json has the test vectors."""

import struct
import zlib
from collections.abc import Callable
from typing import Literal

from .. import _check

_SEED = 0x9747B28C
_M = 0x5BD1E995
_UINT32 = 0xFFFFFFFF


def partition_for(key: bytes | str, partitions: int, *, partitioner: Literal["murmur2", "crc32"] = "murmur2") -> int:
    """Returns the partition of a key or message ID in a topic with this number of partitions."""
    return hash_function(partitioner)(_check.data("key", key)) % _check.integer("partitions", partitions, 1)


def hash_function(name: str) -> Callable[[bytes], int]:
    return _murmur2 if _check.choice("partitioner", name, "murmur2", "crc32") == "murmur2" else zlib.crc32


def _murmur2(data: bytes) -> int:
    """MurmurHash2 by Austin Appleby, without the sign bit."""
    state = _SEED ^ len(data)
    words, rest = divmod(len(data), 4)
    for word in struct.unpack_from(f"<{words}I", data):
        mixed = word * _M & _UINT32
        state = (state * _M ^ (mixed ^ mixed >> 24) * _M) & _UINT32
    if rest:
        state = (state ^ int.from_bytes(data[-rest:], "little")) * _M & _UINT32
    state = (state ^ state >> 13) * _M & _UINT32
    return (state ^ state >> 15) & 0x7FFFFFFF
