"""A development node for an application's tests.

    @pytest.fixture(scope="session")
    def client():
        with DevServer() as server, flotilla_client.connect(server.endpoint) as client:
            yield client

To test a handler without a node, construct its job: `flotilla_client.Job("orders", 0, 0, b"value", attempt=2)`. To test its
reaction to a cancellation, call `request_cancel(job)`.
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
from ._errors import FlotillaError, NotFoundError, UnavailableError
from ._types import Duration, Job, LeaseState

__all__ = ["DevServer", "request_cancel"]

_SETTINGS = {
    "listen.client": "127.0.0.1:0",
    "listen.peer": "127.0.0.1:0",
    "listen.http": "127.0.0.1:0",
    "listen.kafka": "",
    "listen.web": "",
    # Tests store little, and must also run on a disk that is nearly full.
    "broker.disk.soft_free_percent": "0",
    "broker.disk.soft_free_bytes": "0",
    "broker.disk.hard_free_percent": "0",
    "broker.disk.hard_free_bytes": "0",
    "store.ballast_max_bytes": "0",
}
_POLL_INTERVAL = 0.02
_LOG_LINES = 20


def request_cancel(job: Job) -> None:
    """Sets `cancel_requested` of a job that the test has constructed. Any thread can call it."""
    job._lease = LeaseState(job.lease_lost, is_cancelled=True)


class DevServer:
    """Runs `flotilla-server --dev` on free loopback ports, with a temporary directory. Use `with` or `async with`.

    `program` is the path of the server. The default is FLOTILLA_SERVER, or else flotilla-server on the PATH. `settings`
    overrides the node's settings, as `--set` does. `timeout` limits the start.
    """

    def __init__(
        self,
        program: str | os.PathLike[str] | None = None,
        *,
        settings: Mapping[str, str] | None = None,
        timeout: Duration = 60,
    ) -> None:
        self._program = _find(program)
        self._settings = {**_SETTINGS, **(settings or {})}
        self._timeout = _check.seconds("timeout", timeout)
        self._process: subprocess.Popen[bytes] | None = None
        self._directory: Path | None = None
        self._endpoint: str | None = None
        self._owner = os.getpid()

    @property
    def endpoint(self) -> str:
        """The address for `connect`."""
        if not self._endpoint:
            raise RuntimeError("the server is not running; use it in a `with` block, or call start()")
        return self._endpoint

    def start(self) -> None:
        """Starts an empty node and waits until it is ready. Raises `UnavailableError` with its log if that fails."""
        if self._directory:
            raise RuntimeError("the server is already running")
        self._directory, self._owner = Path(tempfile.mkdtemp(prefix="flotilla-")), os.getpid()
        atexit.register(self.stop)
        try:
            self._endpoint = self._launch(self._directory)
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
        self._process = self._directory = self._endpoint = None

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

    def _launch(self, directory: Path) -> str:
        command = [self._program, "--dev", f"--data-dir={directory / 'data'}"]
        command += [f"--set={name}={value}" for name, value in self._settings.items()]
        # The application's variables must not configure the node.
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("FLOTILLA_", "OTEL_"))}
        log = directory / "log"
        with log.open("wb") as output:
            try:
                process = self._process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment
                )
            except OSError as error:
                raise UnavailableError(f"cannot run {self._program}: {error.strerror}") from None
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        deadline = _clock.monotonic() + self._timeout
        while (code := process.poll()) is None and _clock.monotonic() < deadline:
            addresses = dict(re.findall(r"^ +(clients|http) +(\S+)\n", log.read_text("utf-8", "replace"), re.MULTILINE))
            if len(addresses) == 2:
                with suppress(OSError, HTTPException):
                    opener.open(f"{addresses['http']}/readyz", timeout=1).close()
                    return str(addresses["clients"])
            _clock.sleep(_POLL_INTERVAL)
        defect = f"was not ready within the timeout of {self._timeout} s" if code is None else f"exited with code {code}"
        lines = log.read_text("utf-8", "replace").splitlines()[-_LOG_LINES:]
        raise UnavailableError("\n".join([f"{self._program} {defect}", *lines]))


def _find(program: str | os.PathLike[str] | None) -> str:
    variable = os.environ.get("FLOTILLA_SERVER")
    name = os.fspath(program) if program is not None else variable or "flotilla-server"
    if found := shutil.which(name):
        return os.path.abspath(found)
    if program is None and not variable:
        raise NotFoundError("flotilla-server is not on the PATH; install it, set FLOTILLA_SERVER to its path, or pass program")
    source = "FLOTILLA_SERVER" if program is None else "program"
    raise NotFoundError(f"{source} is {name!r}, expected the path of the executable flotilla-server")
