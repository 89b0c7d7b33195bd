"""The code blocks of the migration guide, and a Bash session that runs them in order."""

import os
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/operating/migrating-from-kafka.md"
KAFKA_ADDRESS, FLOTILLA_ADDRESS = "kafka-1.example.com:9092", "node-1.example.com:9092"
# Most blocks start a JVM, which competes with the process that they wait for.
RETRY_SECONDS = 5


def blocks(language: str, replacements: Mapping[str, str]) -> list[str]:
    """Returns the blocks with the reader's own values in place of the examples."""
    text = PAGE.read_text()
    for example, value in replacements.items():
        assert example in text, example
        text = text.replace(example, value)
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


class Session:
    def __init__(self, shell: subprocess.Popen[str], directory: Path, remaining: list[str]) -> None:
        self._shell, self._directory, self.remaining = shell, directory, remaining

    def run(self, keyword: str) -> str:
        """Runs the next block, which must contain the keyword, and returns its output. All commands must succeed."""
        succeeded, output = self._execute(self._next(keyword))
        assert succeeded, output
        return output

    def repeat(self, keyword: str, is_done: Callable[[str], bool]) -> None:
        """Runs the next block until it succeeds with the expected output, while the last background process runs."""
        block = self._next(keyword)
        while True:
            succeeded, output = self._execute(block)
            if succeeded and is_done(output):
                return
            assert self._execute('kill -0 "$!"\n')[0], f"the background process has exited; see {self._directory}"
            time.sleep(RETRY_SECONDS)

    def _next(self, keyword: str) -> str:
        assert keyword in self.remaining[0], f"the next block is not about {keyword}:\n{self.remaining[0]}"
        return self.remaining.pop(0)

    def _execute(self, block: str) -> tuple[bool, str]:
        assert self._shell.stdin and self._shell.stdout
        (self._directory / "block.sh").write_text(block)
        self._shell.stdin.write('failed=; . "$session/block.sh" < /dev/null > "$session/block.log" 2>&1; echo "$failed"\n')
        self._shell.stdin.flush()
        succeeded = self._shell.stdout.readline() == "\n"
        assert self._shell.poll() is None, "the shell has exited"
        output = (self._directory / "block.log").read_text()
        print(block, output, sep="")
        return succeeded, output


@contextmanager
def start_session(directory: Path, environment: Mapping[str, str], commands: list[str]) -> Iterator[Session]:
    pipe = subprocess.PIPE
    with subprocess.Popen(
        ["bash"], stdin=pipe, stdout=pipe, text=True, cwd=directory, env=environment, start_new_session=True
    ) as shell:
        try:
            assert shell.stdin
            shell.stdin.write("session=$PWD; set -o pipefail; trap failed=1 ERR\n")
            yield Session(shell, directory, commands)
        finally:
            os.killpg(shell.pid, signal.SIGKILL)
