"""One consumer of each kind, which reads all partitions of a topic. They need grpcio, grpcio-tools and confluent-kafka."""

import http.client
import json
import subprocess
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from queue import SimpleQueue
from threading import Event, Thread
from typing import Any

from .backlog import Client, load_grpc
from .processes import TIMEOUT_SECONDS, BenchmarkError, placed, without_settings


def _command(client: Client, stopped: Event, *words: object) -> None:
    command = placed(client.cluster.command(*words, client.topic), "anywhere")
    with subprocess.Popen(command, env=without_settings(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        stopped.wait()
        if process.poll() is not None:
            raise BenchmarkError(f"{' '.join(command)} exited with code {process.returncode}")
        process.terminate()


def _read(client: Client, stopped: Event) -> None:
    request = client.messaging_types.ReadRequest(topic=client.topic, max_wait_ms=1000, max_records=10_000)
    while not stopped.is_set():
        request.cursor = client.messaging.Read(request, timeout=TIMEOUT_SECONDS).cursor


def _http(client: Client, stopped: Event) -> None:
    start = "from=start"
    with closing(http.client.HTTPConnection(client.cluster.web[0], timeout=TIMEOUT_SECONDS)) as connection:
        while not stopped.is_set():
            connection.request("GET", f"/v1/topics/{client.topic}/records?wait=1s&{start}")
            response = connection.getresponse()
            if response.status != 200:
                raise BenchmarkError(f"an HTTP read failed: {response.read()!r}")
            start = f"cursor={json.load(response)['cursor']}"


def _subscribe(client: Client, stopped: Event) -> None:
    requests: SimpleQueue[Any] = SimpleQueue()
    requests.put(client.messaging_types.SubscribeRequest(open={"group_id": uuid.uuid4().hex, "topics": [client.topic]}))
    responses = client.messaging.Subscribe(iter(requests.get, None))
    Thread(target=lambda: stopped.wait() and responses.cancel()).start()
    try:
        for response in responses:
            if response.records:
                requests.put(client.messaging_types.SubscribeRequest(ack_ids=[record.ack_id for record in response.records]))
    except load_grpc().RpcError:
        if not stopped.is_set():
            raise
    finally:
        requests.put(None)


def _kafka(client: Client, stopped: Event) -> None:
    try:
        from confluent_kafka import Consumer, TopicPartition
    except ImportError as error:
        raise BenchmarkError("this scenario needs a Python with confluent-kafka") from error
    servers = ",".join(client.cluster.kafka_addresses)
    with closing(Consumer({"bootstrap.servers": servers, "group.id": uuid.uuid4().hex})) as consumer:
        consumer.assign([TopicPartition(client.topic, partition, 0) for partition in range(client.partitions)])
        while not stopped.is_set():
            if (message := consumer.poll(0.2)) is not None and message.error():
                raise BenchmarkError(f"the Kafka consumer failed: {message.error()}")


def _pull(client: Client, stopped: Event) -> None:
    while not stopped.is_set():
        client.pull(f"workers-{client.topic}")


NONE = "no consumer"
KINDS: dict[str, Callable[[Client, Event], None]] = {
    NONE: lambda client, stopped: None,
    "Fetch": lambda client, stopped: _command(client, stopped, "consume", "--offset", "end"),
    "a group": lambda client, stopped: _command(client, stopped, "consume", "--group", uuid.uuid4().hex),
    "Read": _read,
    "HTTP": _http,
    "Subscribe": _subscribe,
    "Kafka": _kafka,
    "Pull": _pull,
    "a worker": lambda client, stopped: _command(client, stopped, "queue", "receive", "--ack", "-g", f"workers-{client.topic}"),
}


@contextmanager
def consuming(kind: str, client: Client) -> Iterator[None]:
    """Raises the consumer's error on exit."""
    stopped = Event()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(KINDS[kind], client, stopped)
        try:
            yield
        finally:
            stopped.set()
        running.result()
