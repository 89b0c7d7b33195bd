"""A client with gRPC's default settings and no limits of its own, which reads all that was written to a topic.

    defaults.py NODES TOPIC PARTITIONS

Writes three records of 1 MB and one of exactly 1 MiB to each partition of a topic that one node leads, fetches all
partitions together until it has seen every record, and prints how many those are as a JSON object.
"""

import json
import sys

import flotilla_client

from leader import Leader

SIZES = (1_000_000, 1_000_000, 1_000_000, 1 << 20)


def main(nodes: str, topic: str, partitions: int) -> None:
    with flotilla_client.connect(nodes) as client, client.producer(compression="none") as producer:
        for partition in range(partitions):
            for size in SIZES:
                producer.send(topic, bytes(size), partition=partition)
    leader = Leader(nodes, topic)
    offsets = dict.fromkeys(range(partitions), 0)
    seen = 0
    while seen < partitions * len(SIZES):
        seen += len(leader.fetch(offsets, {}))
    print(json.dumps({"records": seen}))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
