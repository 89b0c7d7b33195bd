"""An application for the Python package of an earlier release: `released.py produce|consume|work|reject TOPIC GROUP`.

It produces the lines of its input, or prints the values that it receives. `reject` rejects the numbers that end in 3.
"""

import sys

import flotilla_client


def show(value: bytes | None) -> None:
    print((value or b"").decode(), flush=True)


def reject_some(job: flotilla_client.Job) -> None:
    show(job.value)
    if (job.value or b"").endswith(b"3"):
        raise flotilla_client.Reject("it ends in 3")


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
        elif role == "reject":
            client.work(topic, group=group, handler=reject_some)
        else:
            client.work(topic, group=group, handler=lambda job: show(job.value))


if __name__ == "__main__":
    main(*sys.argv[1:])
