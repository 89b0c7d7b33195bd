"""A Dramatiq application. As a program, it sends the jobs in its arguments."""

import os
import sys

import dramatiq
import handler
from dramatiq_sqs import SQSBroker

dramatiq.set_broker(SQSBroker(dead_letter=True, visibility_timeout=5))
run = dramatiq.actor(handler.run, queue_name=os.environ["QUEUE"], max_retries=2, min_backoff=1000, max_backoff=2000)

if __name__ == "__main__":
    for job in sys.argv[1:]:
        run.send(job)
