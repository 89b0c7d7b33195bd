"""Applications of the job frameworks, which get their endpoint and credentials from the environment.

A job is a word. Its handler appends `started JOB` and `finished JOB` to the file $JOURNAL. The job `failing` always raises an
error, and the first attempt of `hanging` never ends.
"""

import sys
from collections import Counter
from collections.abc import Iterable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from subprocess import Popen

from endpoint import ATTEMPTS, Endpoint, wait_until

PYTHON = sys.executable
# The commands of a sender and of a worker.
FRAMEWORKS = {
    "celery": ([PYTHON, "celery_app.py"], [PYTHON, "-m", "celery", "--quiet", "-A", "celery_app", "worker", "-c", "2"]),
    "dramatiq": ([PYTHON, "dramatiq_app.py"], [PYTHON, "-m", "dramatiq", "dramatiq_app", "--processes", "1"]),
    "sqs-consumer": (["node", "node/consumer.cjs"], ["node", "node/consumer.cjs"]),
}


@dataclass(frozen=True)
class Application:
    framework: str
    queue: str
    journal: Path

    def __post_init__(self) -> None:
        self.journal.touch()

    def sending(self, endpoint: Endpoint, jobs: Iterable[str]) -> AbstractContextManager[Popen[str]]:
        """The sender exits with 0 if every job was acknowledged."""
        return endpoint.running([*FRAMEWORKS[self.framework][0], *jobs], env=self._variables())

    def send(self, endpoint: Endpoint, *jobs: str) -> None:
        with self.sending(endpoint, jobs) as sender:
            assert sender.wait() == 0

    def working(self, endpoint: Endpoint) -> AbstractContextManager[Popen[str]]:
        return endpoint.running(FRAMEWORKS[self.framework][1], env=self._variables())

    def counts(self, event: str) -> Counter[str]:
        lines = self.journal.read_text().split("\n")[:-1]
        return Counter(line.removeprefix(f"{event} ") for line in lines if line.startswith(event))

    def await_jobs(self, event: str, *jobs: str) -> None:
        def missing() -> list[str]:
            return sorted(set(jobs) - self.counts(event).keys())

        wait_until(lambda: not missing(), lambda: f"{len(missing())} jobs to have {event}: {missing()[:10]}")

    def _variables(self) -> dict[str, str]:
        return {"QUEUE": self.queue, "JOURNAL": str(self.journal), "AWS_MAX_ATTEMPTS": str(ATTEMPTS)}
