"""An application for the Python package of the previous release: `released.py produce|consume|work TOPIC GROUP`.

It produces the lines of its input, or prints the values that it receives.
"""

import sys

import flotilla_client


def show(value: bytes | None) -> None:
    print((value or b"").decode(), flush=True)


def main(role: str, topic: str, group: str) -> None:
    with flotilla_client.connect() as client:
        if role == "produce":
            producer = client.producer()
            for line in sys.stdin:
                producer.send(topic, line.strip())
            producer.flush()
        elif role == "consume":
            for record in client.consumer(topic, group=group):
                show(record.value)
        else:
            client.work(topic, group=group, handler=lambda job: show(job.value))


if __name__ == "__main__":
    main(*sys.argv[1:])
