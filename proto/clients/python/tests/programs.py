"""Runs example programs, and waits for their effects."""

import re
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self, TypeVar

EXAMPLES = Path(__file__).resolve().parents[1] / "examples"
# Below the timeout of a test, so that a failure names its condition.
PROGRESS_SECONDS = 100

_T = TypeVar("_T")


def until(what: str, find: Callable[[], _T | None]) -> _T:
    """Returns the first result that is true."""
    deadline = time.monotonic() + PROGRESS_SECONDS
    while not (found := find()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return found


def wait_for(condition: Callable[[], object]) -> None:
    """The test's timeout bounds the wait."""
    while not condition():
        time.sleep(0.01)


def python_example(name: str, *arguments: object) -> list[str]:
    return [sys.executable, "-B", str(EXAMPLES / name), *map(str, arguments)]


class Program:
    """A process with its output in a file. The end of a `with` block kills it, and prints the output for pytest."""

    def __init__(self, command: list[str], log: Path, environment: Mapping[str, str]) -> None:
        self._log = log
        with log.open("wb") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=output, env=environment)

    @property
    def output(self) -> str:
        return self._log.read_text(errors="replace")

    def expect(self, pattern: str) -> re.Match[str]:
        def find() -> re.Match[str] | None:
            code = self.process.poll()
            found = re.search(pattern, self.output)
            assert found or code is None, f"{self._log.name} exited with code {code} before it printed {pattern!r}"
            return found

        return until(f"{pattern!r} in {self._log.name}", find)

    def exit_code(self) -> int:
        until(f"the exit of {self._log.name}", lambda: self.process.poll() is not None)
        return self.process.returncode

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self.kill()
        print(f"== {self._log.name}", *self.output.splitlines()[-30:], sep="\n")
