"""A test's own topic, which it fills and inspects through a separate client."""

from dataclasses import dataclass

import flotilla_client as fc


@dataclass
class Scratch:
    client: fc.Client
    name: str

    @property
    def group(self) -> str:
        """The name for a consumer group."""
        return f"{self.name}-consumers"

    def send(self, *values: str | bytes | fc.NewRecord, partition: int = 0) -> None:
        with self.client.producer() as producer:
            producer.send_batch(self.name, values, partition=partition)

    def values(self) -> list[bytes | None]:
        with self.client.reader(self.name, until_end=True) as reader:
            return [record.value for record in reader]

    def committed(self) -> int:
        """The consumer group's offset in the first partition. Without a commit, it is 0."""
        end = self.client.list_offsets(self.name)[0]
        return end - self.client.group_lag(self.group).get(fc.TopicPartition(self.name, 0), end)

    def job(self, offset: int = 0) -> fc.JobStatus:
        return self.client.get_job(self.name, (0, offset))

    def states(self) -> list[str]:
        """The state of each job. A released job is "waiting", and a failed one is "retrying"."""
        return [self.job(offset).state for offset in range(self.client.list_offsets(self.name)[0])]

    def revoke(self, offset: int = 0) -> None:
        """Ends the lease of a running job, and delays its redelivery beyond the test."""
        self.client.reschedule_jobs(self.name, positions=[(0, offset)], delay=3600, revoke_leases=True)


def send_refused(producer: fc.Producer, topic: str) -> fc.Delivery:
    """Sends a record that fails with `OffsetConflictError`."""
    return producer.send_batch(topic, ["refused"], partition=0, expected_offset=1_000_000)
