"""A Celery application on the native transport. $SETTINGS has its settings as JSON.

A task is a word, which selects its behavior. It appends `started WORD` and `finished WORD` to the file `journal` in $DIRECTORY.
"""

import json
import os
import signal
import time
from pathlib import Path
from typing import Any

import flotilla_client.celery  # noqa: F401
from celery import Celery, bootsteps
from celery.exceptions import Reject

DIRECTORY = Path(os.environ["DIRECTORY"])
JOURNAL = DIRECTORY / "journal"

app = Celery()
app.conf.update(json.loads(os.environ["SETTINGS"]))


def record(line: str) -> None:
    with JOURNAL.open("a") as journal:
        journal.write(f"{line}\n")


def run(task: Any, word: str, payload: object = None) -> None:
    is_first = f"started {word}\n" not in JOURNAL.read_text()
    if task.request.delivery_info["redelivered"]:
        record(f"redelivered {word}")
    record(f"started {word}")
    match word.split("-")[0]:
        case "waiting":
            while not (DIRECTORY / "continue").exists():
                time.sleep(0.05)
        case "parent":
            task.delay(word.replace("parent", "child"))
        case "payload":
            (DIRECTORY / word).write_text(repr(payload))
        case "retried" if is_first:
            raise task.retry(countdown=0.5)
        case "requeued" if is_first:
            raise Reject(requeue=True)
        case "crashing" if is_first:
            os.kill(os.getpid(), signal.SIGKILL)
        case "poisoned":
            raise Reject(requeue=True)
        case "rejected":
            raise Reject(requeue=False)
        case "failing":
            raise RuntimeError("the task always fails")
    record(f"finished {word}")


class Stopping(bootsteps.StartStopStep):  # type: ignore[misc]
    def stop(self, consumer: object) -> None:
        record("stopping worker")


app.task(run, name="run", bind=True)
app.steps["consumer"].add(Stopping)
