"""A group of drivers that copy their topic to another one in transactions.

In the history, one reader of the committed output stands for all members: an input record counts as processed when its copy
is read. The group checkers then report lost, repeated and reordered copies, and offsets that are committed without them.
"""

from pathlib import Path

from clients import Client
from group import Group
from nodes import END, Nodes
from rows import PARTITIONS


class Pipeline(Group):
    def __init__(self, nodes: Nodes, client: Client, directory: Path) -> None:
        super().__init__(nodes, client, directory)
        self.output = nodes.create_topic()
        self._copies = nodes.follow(self.output)
        self._copied_to = [0] * PARTITIONS

    def start(self, name: int) -> None:
        self.spawn(self.client, name, "copy", self.output)

    def supervise(self) -> None:
        """Restarts drivers, which exit on any error. Only a fault justifies an error."""
        for name, process in list(self.members.items()):
            if process.poll() is not None:
                assert self.history.events("fault"), f"member {name} has exited"
                self.kill(name)
                self.start(name)

    def fetch_offsets(self) -> list[int]:
        # Without a member, the first commit creates the group.
        if self.name not in self.nodes.cli("group list -o csv"):
            return [0] * PARTITIONS
        offsets = super().fetch_offsets()
        while any(copied < offset for copied, offset in zip(self._copied_to, offsets, strict=True)):
            self._read_copy()
        return offsets

    def check(self) -> None:
        super().close()
        self.nodes.mark_end(self.output)
        for _ in range(PARTITIONS):
            while self._read_copy():
                pass
        super().check()

    def close(self) -> None:
        super().close()
        self._copies.close()

    def _read_copy(self) -> bool:
        """Adds the next output record to the history. Returns false at the end of a partition."""
        row = next(self._copies)
        if row.value == END:
            return False
        value = int(row.value or b"")
        offset = self.sent[value].offset
        self.history.add("processed", epoch=0, partition=row.partition, records=[(offset, value)])
        self._copied_to[row.partition] = offset + 1
        return True
