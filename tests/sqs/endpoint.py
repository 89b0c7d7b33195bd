"""An SQS endpoint with one principal's credentials, and the processes that use it."""

import json
import os
import signal
import socket
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from waiting import waiting_for

DRIVERS = Path(__file__).with_name("drivers")
# The distance of a node's other ports from its client port.
HTTP, WEB = 200, 400
# Enough for any outage in these tests. The SDK still decides which errors it retries.
ATTEMPTS = 12
DEPTHS = [f"ApproximateNumberOfMessages{state}" for state in ("", "NotVisible", "Delayed")]


@dataclass(frozen=True)
class Endpoint:
    url: str
    token: str = ""
    cafile: str = ""

    @property
    def variables(self) -> dict[str, str]:
        """All that an SDK or a framework needs."""
        variables = {
            "AWS_ENDPOINT_URL": self.url,
            "AWS_REGION": "us-east-1",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "unused",
            "AWS_SECRET_ACCESS_KEY": "unused",
            "AWS_SESSION_TOKEN": self.token,
            "AWS_CA_BUNDLE": self.cafile,
            "NODE_EXTRA_CA_CERTS": self.cafile,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        return {name: value for name, value in variables.items() if value}

    @cached_property
    def sqs(self) -> Any:
        """A client that also sends invalid requests."""
        session = boto3.Session("unused", "unused", self.token or None, "us-east-1")
        # The other modes have a retry quota, which the threads of a test would exhaust.
        retries = {"mode": "legacy", "total_max_attempts": ATTEMPTS}
        config = Config(retries=retries, parameter_validation=False, max_pool_connections=20, proxies={})
        return session.client("sqs", endpoint_url=self.url, verify=self.cafile or None, config=config)

    def create_queue(self, name: str, **attributes: object) -> str:
        texts = {key: json.dumps(value) for key, value in attributes.items()}
        return str(self.sqs.create_queue(QueueName=name, Attributes=texts)["QueueUrl"])

    def arn(self, url: str) -> str:
        return str(self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"])

    def await_message(self, url: str) -> Any:
        def receive() -> Any:
            return self.sqs.receive_message(QueueUrl=url, WaitTimeSeconds=1, AttributeNames=["All"]).get("Messages")

        return wait_until(receive, lambda: f"a message in {url}")[0]

    def await_empty(self, url: str) -> None:
        def depths() -> Any:
            return self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=DEPTHS)["Attributes"]

        wait_until(lambda: set(depths().values()) == {"0"}, lambda: f"{url} to become empty: {depths()}")

    @contextmanager
    def running(self, command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen[str]]:
        """Runs a client with no other AWS settings. It and its children are killed at the end."""
        inherited = {name: os.environ[name] for name in ("PATH", "NODE_PATH")} | {"PYTHONDONTWRITEBYTECODE": "1"}
        variables: Mapping[str, str] = inherited | self.variables | options.pop("env", {})
        with subprocess.Popen(command, cwd=DRIVERS, env=variables, text=True, start_new_session=True, **options) as process:
            try:
                yield process
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


def queue_name(suffix: str = "") -> str:
    """The tests' ACLs have this prefix."""
    return f"jobs-{uuid.uuid4().hex[:8]}{suffix}"


def wait_until(condition: Callable[[], Any], describe: Callable[[], str]) -> Any:
    """Returns the condition's first true value. Only pytest's timeout ends the wait."""
    with waiting_for(describe):
        while not (value := condition()):
            time.sleep(0.1)
    return value


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextmanager
def serving(command: Sequence[str | Path], port: int) -> Iterator[None]:
    def is_listening() -> bool:
        assert server.poll() is None, "the server has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with Endpoint(f"http://127.0.0.1:{port}").running(command) as server:
        wait_until(is_listening, lambda: f"{command} to listen")
        yield
