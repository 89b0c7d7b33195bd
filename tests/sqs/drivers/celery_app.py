"""A Celery application. As a program, it sends the jobs in its arguments."""

import os
import sys

import handler
from celery import Celery
from kombu.asynchronous.aws import connection

# A worker receives with pycurl, which ignores AWS_CA_BUNDLE and trusts only the public CAs.
connection.get_cert_path = lambda _: os.environ["AWS_CA_BUNDLE"]

app = Celery(broker="sqs://")
app.conf.update(task_default_queue=os.environ["QUEUE"], task_acks_late=True, task_acks_on_failure_or_timeout=False)
# With the default, a worker is mostly idle between polls of such short tasks.
app.conf.worker_prefetch_multiplier = 50
run = app.task(handler.run)

if __name__ == "__main__":
    for job in sys.argv[1:]:
        run.delay(job)
