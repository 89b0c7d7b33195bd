"""Runs Kafka's tests in one JVM, each on new nodes. A test requests its nodes through its connection; see Suite.java."""

import json
import os
import random
import re
import socket
import subprocess
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from pathlib import Path
from queue import SimpleQueue
from threading import Lock

from .servers import Layout, Servers

JOBS = int(os.environ.get("FLOTILLA_TEST_JOBS") or 6)
PORTS_PER_JOB = 5
USE_STATIC_FIELDS = re.compile("Intercept|ClusterResourceListener")
# Kafka's tests have their own, shorter timeouts, but can ignore the interruption.
HANG_SECONDS = 600


@dataclass
class Result:
    test: str
    seconds: float = 0
    failures: list[str] = field(default_factory=list)
    # What the test used that only an embedded broker has.
    embedded: str = ""
    # Why the test has no outcome.
    error: str = ""


class Suite:
    def __init__(self, directory: Path, announcement: str) -> None:
        assert announcement, f"the JVM exited; see {directory}/java.log"
        self._directory = directory
        port, *self.tests = announcement.split()
        self._address = ("127.0.0.1", int(port))
        self._static_fields = Lock()
        self._ports: SimpleQueue[int] = SimpleQueue()
        first = int(os.environ.get("FLOTILLA_PORT") or _free_ports())
        for job in range(JOBS):
            self._ports.put(first + job * PORTS_PER_JOB)

    def run(self, tests: list[str]) -> Iterator[Result]:
        pool = ThreadPoolExecutor(JOBS)
        try:
            for future in as_completed([pool.submit(self._run_one, test) for test in tests]):
                yield future.result()
        finally:
            pool.shutdown(cancel_futures=True)

    def _run_one(self, test: str) -> Result:
        result = Result(test)
        with self._static_fields if USE_STATIC_FIELDS.search(test) else nullcontext():
            port, began = self._ports.get(), time.monotonic()
            try:
                self._serve(result, port)
            except (AssertionError, EOFError, OSError, subprocess.CalledProcessError):
                result.error = traceback.format_exc()
            finally:
                self._ports.put(port)
        result.seconds = time.monotonic() - began
        return result

    def _serve(self, result: Result, port: int) -> None:
        layouts: list[Layout] = []
        with (
            socket.create_connection(self._address, HANG_SECONDS) as connection,
            connection.makefile("rw", encoding="utf-8") as stream,
            ExitStack() as running,
        ):
            for line in stream:
                request, arguments = json.loads(line)
                response: object = None
                if request == "next":
                    response = result.test
                elif request == "create" and (layout := Layout.of(**arguments)) not in layouts:
                    layouts.append(layout)
                    running.close()
                    home = self._directory / result.test / str(len(layouts))
                    servers = running.enter_context(closing(Servers(home, port, layout)))
                    servers.start()
                    response = {
                        "ports": servers.kafka_ports,
                        "topicDefaults": layout.topic_defaults,
                        "shareDefaults": layout.share_defaults,
                    }
                elif request == "stop":
                    servers.stop(arguments["nodes"], servers.layout.stop_signal)
                elif request == "restart":
                    servers.restart(arguments["nodes"])
                elif request == "embedded":
                    result.embedded = result.embedded or arguments["use"]
                elif request == "finished":
                    result.failures = arguments["failures"]
                print(json.dumps(response), file=stream, flush=True)
                if request == "finished":
                    assert layouts or result.failures, "the test did not run"
                    return
        raise EOFError("the JVM closed the connection")


@contextmanager
def start_suite(directory: Path) -> Iterator[Suite]:
    classes = Path(os.environ["FLOTILLA_TEST_KAFKA_CLIENTS"]) / "java-suite"
    (jar,) = classes.glob("kafka-clients-integration-tests-*-test.jar")
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx3g", f"-Djava.io.tmpdir={directory}"]
    logger = [f"-Dorg.slf4j.simpleLogger.{option}" for option in ("defaultLogLevel=warn", "showDateTime=true")]
    command = ["java", *options, *logger, "-cp", f"{classes}:{classes}/*", "Suite", str(jar)]
    with (
        (directory / "java.log").open("w") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as process,
    ):
        assert process.stdout
        yield Suite(directory, process.stdout.readline())


def _free_ports() -> int:
    """Returns the first port of all jobs, above those of the other tests and below the range for outgoing connections."""
    for base in random.sample(range(23000, 30000, 500), 10):
        with suppress(OSError):
            for listener in range(base, base + 500, 100):
                for port in range(listener, listener + JOBS * PORTS_PER_JOB):
                    socket.create_server(("127.0.0.1", port)).close()
            return base
    raise OSError("no free ports; set FLOTILLA_PORT")
