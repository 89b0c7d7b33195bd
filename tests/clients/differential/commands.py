"""Every subcommand of Kafka's scripts, in an order in which each finds what the earlier ones have created."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from confluent_kafka import Consumer, Producer

from differential.command_list import COMMANDS, FILES
from differential.output import normalize
from differential.server import Observations, Server
from wire import Record, batch

TIMEOUTS = "default.api.timeout.ms=20000\nrequest.timeout.ms=20000\n"


def observe(server: Server) -> Observations:
    directory, bootstrap = server.directory, ",".join(server.wire.addresses.values())
    (directory / "admin.properties").write_text(server.login + TIMEOUTS)
    for name, content in FILES.items():
        (directory / name).write_text(json.dumps(content))
    connection = (
        f"--bootstrap-server {server.wire.addresses[1]} --command-config {shlex.quote(str(directory))}/admin.properties"
    )
    with running_clients(server, bootstrap), (directory / "transcript.txt").open("w") as transcript:
        for script, commands in COMMANDS.items():
            for case, command in commands.items():
                arguments, _, pattern = command.partition(" | ")
                arguments = arguments if "@" in arguments.split() else f"@ {arguments}"
                line = arguments.replace("@", connection).replace("FILES", shlex.quote(str(directory)))
                status, output = server.scripts.attempt(f"kafka-{script} {line}", "a:1\nb:2\n")
                print(f"$ {script}/{case}: {arguments}\n{output}exit {status}\n", file=transcript, flush=True)
                yield f"{script}/{case}", normalize(status, output, re.compile(pattern))
                server.settle()
    for topic in ("cli", "cli-data", "cli-moved", "cli-open"):
        server.wire.delete(topic)


@contextmanager
def running_clients(server: Server, bootstrap: str) -> Iterator[None]:
    """Creates records, an open transaction, and a member of each group protocol."""
    wire = server.wire
    for topic in ("cli-data", "cli-moved", "cli-open"):
        wire.create(topic, {"retention.ms": -1})
        wire.produce(topic, batch(Record(b"%d" % number, timestamp=1_700_000_000_000 + number) for number in range(10)))
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "cli-open", "transaction.timeout.ms": 900_000})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("cli-open", b"open")
    producer.flush()
    with ExitStack() as stack:
        for protocol in ("classic", "consumer"):
            settings = {"group.id": f"cli-{protocol}", "group.protocol": protocol, "auto.offset.reset": "earliest"}
            member = Consumer({"bootstrap.servers": bootstrap, "enable.auto.commit": False, **settings})
            stack.callback(member.close)
            member.subscribe(["cli-data"])
            assert [message.error() for message in member.consume(10)] == [None] * 10
            member.commit(asynchronous=False)
        yield
