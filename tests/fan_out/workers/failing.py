"""The Python workers of breaker.py, with the defaults of each client. Usage: failing.py KIND"""

import json
import os
import ssl
import sys
from collections.abc import Callable
from functools import partial
from http.client import HTTPSConnection
from typing import Any

QUEUE = os.environ["QUEUE"]


def handle(job: str) -> bool:
    is_fixed = os.path.exists(os.environ["FIXED"])
    with open(os.environ["JOURNAL"], "a") as journal:
        journal.write(f"{'finished' if is_fixed else 'failed'} {job}\n")
    return is_fixed


def library() -> None:
    import flotilla_client

    def handler(job: flotilla_client.Job) -> None:
        if not handle(str(job.json())):
            raise ConnectionError("the dependency is down")

    with flotilla_client.connect() as client:
        client.queue(QUEUE).work(handler, concurrency=8)


def http() -> None:
    context = ssl.create_default_context(cafile=os.environ["FLOTILLA_CAFILE"])
    connection = HTTPSConnection(os.environ["AWS_ENDPOINT_URL"].removeprefix("https://"), context=context)
    headers = {"Authorization": f"Bearer {os.environ['FLOTILLA_TOKEN']}"}

    def post(route: str, **fields: object) -> Any:
        connection.request("POST", f"/v1/queues/{QUEUE}/{route}", json.dumps(fields), headers)
        response = connection.getresponse()
        body = json.load(response)
        assert response.status == 200 and not body.get("failed"), body
        return body

    while True:
        settlements = [
            {"delivery_id": job["delivery_id"], "outcome": "ack" if handle(job["value"]) else "retry"}
            for job in post("pull", limit=10, wait="20s")["deliveries"]
        ]
        if settlements:
            post("settle", settlements=settlements)


def sqs(returns_failed: bool) -> None:
    """By default, a framework leaves a failed message until its visibility timeout."""
    import boto3

    client = boto3.client("sqs")
    url = client.get_queue_url(QueueName=QUEUE)["QueueUrl"]
    while True:
        finished: list[dict[str, object]] = []
        failed: list[dict[str, object]] = []
        response = client.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)
        for number, message in enumerate(response.get("Messages", [])):
            entry = {"Id": str(number), "ReceiptHandle": message["ReceiptHandle"]}
            (finished if handle(message["Body"]) else failed).append(entry)
        if finished:
            client.delete_message_batch(QueueUrl=url, Entries=finished)
        if failed and returns_failed:
            client.change_message_visibility_batch(QueueUrl=url, Entries=[entry | {"VisibilityTimeout": 0} for entry in failed])


def share() -> None:
    from confluent_kafka import AcknowledgeType, ShareConsumer

    consumer = ShareConsumer(
        {
            "bootstrap.servers": os.environ["BOOTSTRAP"],
            "group.id": QUEUE,
            "share.acknowledgement.mode": "explicit",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": os.environ["FLOTILLA_CAFILE"],
            "sasl.mechanism": "PLAIN",
            "sasl.username": QUEUE,
            "sasl.password": os.environ["FLOTILLA_TOKEN"],
        }
    )
    consumer.subscribe([QUEUE])
    while True:
        for message in consumer.poll(0.5):
            assert message.error() is None, message.error()
            is_done = handle((message.value() or b"").decode())
            consumer.acknowledge(message, AcknowledgeType.ACCEPT if is_done else AcknowledgeType.RELEASE)


WORKERS: dict[str, Callable[[], None]] = {
    "library": library,
    "http": http,
    "sqs": partial(sqs, returns_failed=False),
    "sqs-visibility-0": partial(sqs, returns_failed=True),
    "share": share,
}

if __name__ == "__main__":
    WORKERS[sys.argv[1]]()
