"""Refunds each order that a queue group has dead-lettered. Usage: compensate.py TOPIC GROUP

It lists the dead letters instead of consuming their topic, which exists only after the first one. It purges each letter
after its refund, so that a later replay does not run the order.

A replay can still take a letter before the purge, for example after a crash of this program. If you replay this group's
letters, let the refund and the order's handler each claim the order in your database, and skip it if the other has.
"""

import json
import logging
import sys
import time

import flotilla_client

POLL_INTERVAL = 1


def refund(order: flotilla_client.Record) -> None:
    """Stands in for a payment service. A crash can repeat the call, so pass the order's ID as an idempotency key."""
    details = json.loads(order.value or b"")
    print(f"refunded {details['amount']} for order {details['id']}", flush=True)


def compensate(client: flotilla_client.Client, topic: str, group: str) -> None:
    """Handles the oldest 1,000 dead letters. One whose refund fails stays listed, and is tried again by the next call."""
    for letter in client.list_dead_letters(topic, group=group, limit=1000):
        try:
            with letter.record.process_span():
                refund(letter.record)
        except Exception as error:
            logging.error("cannot refund dead letter %d: %r", letter.stored_offset, error)
        else:
            client.purge_dead_letters(topic, group=group, letters=[letter])


def main(topic: str, group: str) -> None:
    """Runs until an error is permanent."""
    with flotilla_client.connect() as client:
        client.list_dead_letters(topic, group=group, limit=1)  # Fails if the topic does not exist.
        logging.info("waiting for dead letters")
        while True:
            try:
                compensate(client, topic, group)
            except flotilla_client.FlotillaError as error:
                if not (error.retriable or error.outcome_unknown):
                    raise
                logging.warning("retrying: %s", error)
            time.sleep(POLL_INTERVAL)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
