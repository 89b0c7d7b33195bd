"""A long-running Java program of Apache Kafka. Its configuration and its logs remain in the test's directory."""

import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from clients import java
from drivers.confluent import Confluent
from faults import paused

LOG_TAIL_LINES = 60
LOG_OPTIONS = ("-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS")


@dataclass
class Running:
    process: subprocess.Popen[bytes]
    log: Path

    def wait(self, condition: Callable[[], object]) -> None:
        while not condition():
            assert self.process.poll() is None, f"the application has exited; see {self.log}"
            time.sleep(0.5)

    def wait_for_log(self, text: str) -> None:
        self.wait(lambda: text in self.log.read_text(errors="replace"))

    def kill_in_transaction(self, output: Confluent, feed: Callable[[], object]) -> None:
        """Provides input until the process has uncommitted output, and then kills it."""

        def try_to_kill() -> bool:
            with paused(self.process.pid):
                if output.has_open_transaction():
                    self.process.kill()
                    return True
            feed()
            return False

        self.wait(try_to_kill)


class Application:
    def __init__(self, directory: Path, main: str, properties: Mapping[str, object], *arguments: str) -> None:
        self.config = directory / f"{main.rpartition('.')[2]}.properties"
        self.config.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        # A killed JVM does not delete the native libraries that it has extracted.
        program = java("applications", main, "-Xmx512m", f"-Djava.io.tmpdir={directory}", *LOG_OPTIONS)
        self._command = [*program.command, str(self.config), *arguments]
        self._runs = 0

    @contextmanager
    def run(self) -> Iterator[Running]:
        """Kills the process after the block. If the test fails, pytest shows the end of the log."""
        self._runs += 1
        log = self.config.with_suffix(f".{self._runs}.log")
        with log.open("wb") as file, subprocess.Popen(self._command, stdout=file, stderr=file, cwd=log.parent) as process:
            try:
                yield Running(process, log)
            finally:
                process.kill()
                print(f"{log}:", *log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:], sep="\n")


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
