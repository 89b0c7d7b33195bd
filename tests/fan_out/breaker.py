"""An outage of a handler's dependency does not use up the attempts of a backlog, through any protocol.

The cases run at the same time on one cluster with TLS and ACLs. A handler fails until the file $FIXED exists. It appends
`failed JOB` or `finished JOB` to the file $JOURNAL.
"""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import flotilla_client
import pytest
from programs import Program

from deployment import Deployment, deploy
from endpoint import wait_until
from nodes import SecuredNodes

BUILT = Path(os.environ["FLOTILLA_TEST_FAN_OUT"])
WORKERS = Path(__file__).with_name("workers")
JOBS = int(os.environ.get("FLOTILLA_TEST_RECORDS", "1000"))
OUTAGE_SECONDS = 60
RECOVERY_SECONDS_MAX = 30
DEAD_MAX = 10
SHELL_HANDLER = 'read -r job; if [ -e "$FIXED" ]; then echo "finished $job"; else echo "failed $job"; false; fi >>"$JOURNAL"'
# A failed SQS message returns after its lease. With the default of 30 s, it would get only two attempts in the outage.
SHORT_LEASE = "--lease 5s"


@dataclass
class Case:
    queue: str
    command: list[str]
    options: str = ""
    # The results.
    dead: set[str] = field(default_factory=set, repr=False)
    # From the fix until the first job has finished, and until the queue is empty.
    resume_seconds: float | None = None
    recovery_seconds: float | None = None
    journal: list[str] = field(default_factory=list, repr=False)


def python(worker: str) -> list[str]:
    return [sys.executable, "-B", str(WORKERS / "failing.py"), worker]


CLI = str(Path(os.environ["FLOTILLA_BIN"]) / "plain/flotilla")
CASES = [
    Case("rust", [CLI, "queue", "receive", "rust", "--concurrency", "8", "--exec", SHELL_HANDLER]),
    Case("python", python("library")),
    Case("typescript", ["node", f"{BUILT}/failing.mjs"]),
    Case("http", python("http")),
    Case("sqs", python("sqs"), SHORT_LEASE),
    Case("sqs-visibility-0", python("sqs-visibility-0")),
    Case("share", python("share")),
]
# Shows that the same load dead-letters the backlog without the breaker.
CONTROL = Case("control", python("http"), "--set circuit_breaker=false")


@pytest.fixture(scope="module")
def outage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    directory = tmp_path_factory.mktemp("breaker")
    with deploy(SecuredNodes(directory)) as deployment, ExitStack() as stack:
        endpoints, cafile, token = (deployment.nodes.variables[f"FLOTILLA_{name}"] for name in ("ENDPOINTS", "CAFILE", "TOKEN"))
        client = stack.enter_context(flotilla_client.connect(endpoints, cafile=cafile, token=token))
        cases = [*CASES, CONTROL]
        environments = [prepare(deployment, case) for case in cases]
        workers = [
            stack.enter_context(Program(case.command, directory / f"{case.queue}.log", variables))
            for case, variables in zip(cases, environments)
        ]

        def journal(case: Case) -> list[str]:
            for worker, each in zip(workers, cases):
                assert worker.process.poll() is None, f"the worker of {each.queue} has exited"
            return (directory / f"{case.queue}.journal").read_text().splitlines()

        wait_until(lambda: all(map(journal, cases)), lambda: "the first failure of each worker")
        time.sleep(OUTAGE_SECONDS)
        (directory / "fixed").touch()
        fixed = time.monotonic()

        def has_recovered() -> bool:
            for case in cases:
                finished = sum(line.startswith("finished") for line in journal(case))
                if case.resume_seconds is None and finished:
                    case.resume_seconds = time.monotonic() - fixed
                # A request for the depth costs the nodes more than a job does.
                is_nearly_done = finished >= JOBS - DEAD_MAX or case is CONTROL
                if case.recovery_seconds is None and is_nearly_done and not client.queue_depth(case.queue).depth:
                    case.recovery_seconds = time.monotonic() - fixed
            time.sleep(0.5)
            return all(case.recovery_seconds for case in cases) or time.monotonic() - fixed > 4 * RECOVERY_SECONDS_MAX

        wait_until(has_recovered, lambda: "empty queues")
        for case in cases:
            case.dead = {(letter.record.value or b"").decode() for letter in client.list_dead_letters(case.queue, limit=JOBS)}
            case.journal = journal(case)
    yield


def prepare(deployment: Deployment, case: Case) -> dict[str, str]:
    """Creates the backlog, and returns the environment of a worker that may only read it."""
    nodes, queue = deployment.nodes, case.queue
    nodes.cli(f"queue create {queue} --partitions 3 {case.options}")
    nodes.cli(f"produce {queue}", stdin="".join(f"{job}\n" for job in range(JOBS)))
    for kind in ("topic", "group"):
        nodes.cli(f"access grant {queue} read {kind}:{queue}")
    token = nodes.cli(f"token create {queue}").strip()
    (journal := nodes.directory / f"{queue}.journal").touch()
    variables = {key: os.environ[key] for key in ("PATH", "PYTHONPATH")} | nodes.variables
    variables |= deployment.with_token(token).variables | {"FLOTILLA_TOKEN": token, "BOOTSTRAP": nodes.bootstrap}
    return variables | {"QUEUE": queue, "JOURNAL": str(journal), "FIXED": str(nodes.directory / "fixed")}


def report(case: Case) -> None:
    failed = sum(line.startswith("failed") for line in case.journal)
    resume, recovery = (f"{each:.1f} s" if each else "never" for each in (case.resume_seconds, case.recovery_seconds))
    print(f"{failed} failed attempts, {len(case.dead)} dead letters; first success: {resume}, empty queue: {recovery}")


@pytest.mark.timeout(600)
@pytest.mark.usefixtures("outage")
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.queue)
def test_the_backlog_survives_an_outage(case: Case) -> None:
    report(case)
    finished = {line.removeprefix("finished ") for line in case.journal if line.startswith("finished")}
    assert len(case.dead) <= DEAD_MAX
    assert finished == {str(job) for job in range(JOBS)} - case.dead
    assert case.recovery_seconds is not None and case.recovery_seconds <= RECOVERY_SECONDS_MAX


@pytest.mark.timeout(600)
@pytest.mark.usefixtures("outage")
def test_without_the_breaker_it_does_not() -> None:
    report(CONTROL)
    assert len(CONTROL.dead) > DEAD_MAX
