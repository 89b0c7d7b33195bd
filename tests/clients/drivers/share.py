"""The `share` command of confluent-kafka and, with DRIVER_API=grpc, of Flotilla's client. share_group.py describes it."""

import os
import sys
from typing import Literal

import flotilla_client
from confluent_kafka import AcknowledgeType, ShareConsumer

from drivers.member import Member


def verdict(value: int, delivery_count: int) -> Literal["ACCEPT", "RELEASE", "REJECT"]:
    if value % 10 == 3:
        return "REJECT"
    return "RELEASE" if value % 10 == 5 and delivery_count == 1 else "ACCEPT"


def confluent(bootstrap: str, topic: str, member: Member) -> None:
    consumer = ShareConsumer(
        {"bootstrap.servers": bootstrap, "group.id": member.group, "share.acknowledgement.mode": "explicit"}
    )
    consumer.subscribe([topic])
    while member.is_running():
        member.report("poll")
        for message in consumer.poll(0.5):
            assert message.error() is None, message.error()
            value, count = int(message.value() or b""), message.delivery_count() or 0
            member.report("record", message.partition(), message.offset(), value, count)
            consumer.acknowledge(message, AcknowledgeType[verdict(value, count)])
        for partition, error in consumer.commit_sync(10).items():
            if error is None:
                member.report("settled", partition.partition)
    consumer.close()


def grpc(topic: str, member: Member) -> None:
    with flotilla_client.connect() as client, client.receiver(topic, group=member.group) as receiver:
        while member.is_running():
            member.report("poll")
            for job in receiver.receive(0.5, max_jobs=1):
                value = int(job.value or b"")
                member.report("record", job.partition, job.offset, value, job.attempt)
                try:
                    match verdict(value, job.attempt):
                        case "ACCEPT":
                            receiver.ack(job)
                        case "RELEASE":
                            receiver.retry(job)
                        case "REJECT":
                            receiver.reject(job)
                except flotilla_client.FlotillaError as error:
                    print(error, file=sys.stderr)
                else:
                    member.report("settled", job.partition)


if __name__ == "__main__":
    if os.environ.get("DRIVER_API") == "grpc":
        grpc(sys.argv[2], Member(*sys.argv[4:]))
    else:
        confluent(sys.argv[1], sys.argv[2], Member(*sys.argv[4:]))
