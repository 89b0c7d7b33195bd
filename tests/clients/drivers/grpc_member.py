"""The `member` command for Flotilla's gRPC client, which connects to $FLOTILLA_ENDPOINTS instead of BOOTSTRAP."""

import sys
from contextlib import suppress
from functools import partial

import flotilla_client

from drivers.member import Member


def run(topic: str, member: Member) -> None:
    with flotilla_client.connect() as client:
        consumer = client.consumer(
            topic,
            group=member.group,
            auto_commit_interval=0.2,
            on_assign=partial(member.changed, "assigned"),
            on_revoke=partial(member.changed, "revoked"),
            on_lost=partial(member.changed, "lost"),
        )
        while member.is_running():
            for record in consumer.poll(0.1):
                member.report("record", record.partition, record.offset, int(record.value or b""))
        with suppress(flotilla_client.FencedError):
            consumer.commit()
        consumer.close()


if __name__ == "__main__":
    run(sys.argv[2], Member(*sys.argv[4:]))
