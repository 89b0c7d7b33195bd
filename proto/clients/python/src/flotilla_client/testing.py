"""A development node for an application's tests.

    @pytest.fixture(scope="session")
    def client():
        with DevServer() as server, flotilla_client.connect(server.endpoint) as client:
            yield client

To test a handler without a node, construct its job: `flotilla_client.Job("orders", 0, 0, b"value", attempt=2)`. Assign its
`data` in place of a queue's `decode`. To test its reaction to a cancellation, call `request_cancel(job)`.
"""

import asyncio
import atexit
import os
import re
import shutil
import subprocess
import tempfile
import urllib.request
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from typing import Self

from . import _check, _clock
from ._errors import FlotillaError, InvalidArgumentError, NotFoundError, UnavailableError
from ._types import Duration, Job, LeaseState

__all__ = ["DevServer", "request_cancel"]

_SETTINGS = {
    "listen.client": "127.0.0.1:0",
    "listen.peer": "127.0.0.1:0",
    "listen.http": "127.0.0.1:0",
    "listen.kafka": "127.0.0.1:0",
    "listen.web": "127.0.0.1:0",
    # Tests store little, and must also run on a disk that is nearly full.
    "broker.disk.soft_free_percent": "0",
    "broker.disk.soft_free_bytes": "0",
    "broker.disk.hard_free_percent": "0",
    "broker.disk.hard_free_bytes": "0",
    "store.ballast_max_bytes": "0",
}
_POLL_INTERVAL = 0.02
_LOG_LINES = 20
# A line of the node's banner. That of `data` is the last.
_ADDRESS = re.compile(r"^ +(clients|kafka|http|web|data) +(.+)\n", re.MULTILINE)


def request_cancel(job: Job) -> None:
    """Sets `cancel_requested` of a job that the test has constructed. Any thread can call it."""
    job._lease = LeaseState(job.lease_lost, is_cancelled=True)


class DevServer:
    """Runs `flotilla-server --dev` on free loopback ports, with a temporary directory. Use `with` or `async with`.

    `program` is the path of the server. The default is FLOTILLA_SERVER, or else flotilla-server on the PATH. `settings`
    overrides the node's settings, as `--set` does. `timeout` limits the start.

    `definitions` is a file for `flotilla apply`, whose ACLs and quotas are skipped. It requires the program `flotilla`, next
    to the server or on the PATH.
    """

    def __init__(
        self,
        program: str | os.PathLike[str] | None = None,
        *,
        definitions: str | os.PathLike[str] | None = None,
        settings: Mapping[str, str] | None = None,
        timeout: Duration = 60,
    ) -> None:
        self._program = _find(program)
        self._apply = None if definitions is None else [_find_cli(self._program), "apply", os.path.abspath(definitions)]
        self._settings = {**_SETTINGS, **(settings or {})}
        self._timeout = _check.seconds("timeout", timeout)
        self._process: subprocess.Popen[bytes] | None = None
        self._directory: Path | None = None
        self._addresses: dict[str, str] = {}
        self._owner = os.getpid()

    @property
    def endpoint(self) -> str:
        """The address for `connect`."""
        return self._address("clients")

    @property
    def kafka_endpoint(self) -> str:
        """The bootstrap server for Kafka clients, as HOST:PORT."""
        return self._address("kafka")

    @property
    def web_url(self) -> str:
        """The URL of the HTTP API, the SQS API and the schema registry."""
        return self._address("web")

    def start(self) -> None:
        """Starts an empty node, waits until it is ready, and applies the definitions.

        Raises `UnavailableError` with the node's log if it does not start, and `InvalidArgumentError` for invalid definitions.
        """
        if self._directory:
            raise RuntimeError("the server is already running")
        self._directory, self._owner = Path(tempfile.mkdtemp(prefix="flotilla-")), os.getpid()
        atexit.register(self.stop)
        try:
            deadline = _clock.monotonic() + self._timeout
            self._addresses = self._launch(self._directory, deadline)
            if self._apply:
                self._run_cli(self._apply, self._directory, deadline)
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Ends the node and deletes its data. This also happens at interpreter exit."""
        if os.getpid() != self._owner:
            return
        atexit.unregister(self.stop)
        if self._process:
            self._process.kill()
            self._process.wait()
        if self._directory:
            shutil.rmtree(self._directory, ignore_errors=True)
        self._process = self._directory = None
        self._addresses = {}

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self.stop()

    async def __aenter__(self) -> Self:
        starting = asyncio.get_running_loop().run_in_executor(None, self.start)
        try:
            await asyncio.shield(starting)
        except asyncio.CancelledError:
            with suppress(FlotillaError):
                await starting
            self.stop()
            raise
        return self

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        await asyncio.to_thread(self.stop)

    def _address(self, listener: str) -> str:
        if not self._addresses:
            raise RuntimeError("the server is not running; use it in a `with` block, or call start()")
        if listener not in self._addresses:
            raise RuntimeError(f"the server's settings disable listen.{listener}")
        return self._addresses[listener]

    def _launch(self, directory: Path, deadline: float) -> dict[str, str]:
        command = [self._program, "--dev", f"--data-dir={directory / 'data'}"]
        command += [f"--set={name}={value}" for name, value in self._settings.items()]
        log = directory / "log"
        with log.open("wb") as output:
            try:
                process = self._process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=_environment(directory)
                )
            except OSError as error:
                raise UnavailableError(f"cannot run {self._program}: {error.strerror}") from None
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        while (code := process.poll()) is None and _clock.monotonic() < deadline:
            addresses = dict(_ADDRESS.findall(log.read_text("utf-8", "replace")))
            if "data" in addresses:
                with suppress(OSError, HTTPException):
                    opener.open(f"{addresses['http']}/readyz", timeout=1).close()
                    return addresses
            _clock.sleep(_POLL_INTERVAL)
        defect = f"was not ready within the timeout of {self._timeout} s" if code is None else f"exited with code {code}"
        lines = log.read_text("utf-8", "replace").splitlines()[-_LOG_LINES:]
        raise UnavailableError("\n".join([f"{self._program} {defect}", *lines]))

    def _run_cli(self, command: list[str], directory: Path, deadline: float) -> None:
        log = directory / "cli.log"
        with log.open("wb") as output:
            try:
                process = subprocess.Popen(
                    [*command, f"--endpoints={self.endpoint}", "--yes"],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=output,
                    env=_environment(directory),
                )
            except OSError as error:
                raise UnavailableError(f"cannot run {command[0]}: {error.strerror}") from None
        try:
            # The timeouts of `subprocess` use a clock that the test may have frozen.
            while (code := process.poll()) is None and _clock.monotonic() < deadline:
                _clock.sleep(_POLL_INTERVAL)
        finally:
            process.kill()
            process.wait()
        if code is None:
            raise UnavailableError(f"{' '.join(command)} did not end within the timeout of {self._timeout} s")
        if code != 0:
            raise InvalidArgumentError(f"{' '.join(command)} failed:\n{log.read_text('utf-8', 'replace').strip()}")


def _environment(directory: Path) -> dict[str, str]:
    """The application's variables and the developer's CLI profiles must not configure the programs."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("FLOTILLA_", "OTEL_"))}
    return {**kept, "XDG_CONFIG_HOME": str(directory)}


def _find_cli(server: str) -> str:
    directory = os.path.dirname(server)
    if found := shutil.which("flotilla", path=directory) or shutil.which("flotilla"):
        return os.path.abspath(found)
    raise NotFoundError(
        f"definitions requires the program flotilla, which is neither in {directory} nor on the PATH; install it"
    )


def _find(program: str | os.PathLike[str] | None) -> str:
    variable = os.environ.get("FLOTILLA_SERVER")
    name = os.fspath(program) if program is not None else variable or "flotilla-server"
    if found := shutil.which(name):
        return os.path.abspath(found)
    if program is None and not variable:
        raise NotFoundError("flotilla-server is not on the PATH; install it, set FLOTILLA_SERVER to its path, or pass program")
    source = "FLOTILLA_SERVER" if program is None else "program"
    raise NotFoundError(f"{source} is {name!r}, expected the path of the executable flotilla-server")
