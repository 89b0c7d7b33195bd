"""A temporary cluster with its consoles and the clients that run against it."""

import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import Cluster

DEADLINE_SECONDS = 120


class Deployment(Cluster):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory, Path(os.environ["FLOTILLA_BIN"]))
        self.admin_token = self.variables["FLOTILLA_TOKEN"]
        self._clients: list[subprocess.Popen[bytes]] = []

    def url(self, node: int = 1) -> str:
        return f"https://127.0.0.1:{self.port + 399 + node}/console/"

    def spawn(self, arguments: str) -> subprocess.Popen[bytes]:
        """Runs a `flotilla` command in the background, at most until the cluster stops."""
        client = subprocess.Popen(
            [self._programs / "flotilla", *shlex.split(arguments)],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            env=self._environment | self.variables,
        )
        self._clients.append(client)
        return client

    def start(self) -> None:
        self.control("up")
        self.cli(f"cluster health --exit-when-healthy --timeout {DEADLINE_SECONDS}s")

    @contextmanager
    def killed(self, node: int) -> Iterator[None]:
        self.control("kill", str(node))
        try:
            yield
        finally:
            self.start()

    def stop(self) -> None:
        for client in self._clients:
            client.kill()
            client.wait()
        self.control("down")


@contextmanager
def deploy(has_archive: bool = False) -> Iterator[Deployment]:
    with TemporaryDirectory(prefix="flotilla-console-") as directory:
        cluster = Deployment(Path(directory))
        if has_archive:
            (cluster.directory / "bucket").mkdir()
            cluster.settings = f"[archive]\nurl = 'file://{directory}/bucket'"
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.stop()


def wait_until(condition: Callable[[], object]) -> None:
    """Polls until the condition is true. A command that fails counts as false."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while True:
        with suppress(subprocess.CalledProcessError):
            if condition():
                return
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.2)
