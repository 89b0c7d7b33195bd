"""The handler of the Python workers. tests/sqs/frameworks.py describes the jobs."""

import os
import time
from pathlib import Path

JOURNAL = Path(os.environ["JOURNAL"])


def run(job: str) -> None:
    hangs = job == "hanging" and f"started {job}\n" not in JOURNAL.read_text()
    with JOURNAL.open("a", buffering=1) as journal:
        journal.write(f"started {job}\n")
        if job == "failing":
            raise RuntimeError("the job always fails")
        if hangs:
            time.sleep(3600)
        journal.write(f"finished {job}\n")
