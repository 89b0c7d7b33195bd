"""An outbox in SQLite: each committed order causes exactly one event, whichever process crashes.

Usage: outbox.py serve DATABASE PORT    stores an order for each POST /CUSTOMER/ITEM
       outbox.py relay DATABASE TOPIC   sends the events; further relays wait as standbys

The topic must exist, with a dedup_window of an hour. The program needs the package opentelemetry-api, and a system with flock.
"""

import fcntl
import json
import logging
import os
import re
import sqlite3
import sys
import time
import uuid
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from opentelemetry import context, propagate

import flotilla_client

SCHEMA = """
    PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, customer TEXT NOT NULL, item TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS outbox (
        id INTEGER PRIMARY KEY, message_id TEXT NOT NULL, key TEXT NOT NULL, value TEXT NOT NULL, headers TEXT NOT NULL
    );
"""
# Only the first row of each key, so that no event overtakes one whose send has failed.
OLDEST_ROWS = """
    SELECT id, message_id, key, value, headers FROM outbox
    WHERE id IN (SELECT min(id) FROM (SELECT id, key FROM outbox ORDER BY id LIMIT 500) AS oldest GROUP BY key)
"""
# In seconds. The window must outlast every outage of the relay or the cluster.
DEDUP_WINDOW, BUSY_TIMEOUT, POLL_INTERVAL, RETRY_DELAY = 3600, 60, 0.1, 1


def place_order(db: sqlite3.Connection, customer: str, item: str) -> int:
    """Commits an order together with its event, and returns its ID. It works while the cluster is unavailable."""
    headers = {"routing-key": "order.placed"}
    propagate.inject(headers)  # The relay does not run in the request's trace.
    with db:  # One transaction.
        [(order,)] = db.execute("INSERT INTO orders (customer, item) VALUES (?, ?) RETURNING id", (customer, item))
        event = (str(uuid.uuid4()), customer, json.dumps({"order": order, "item": item}), json.dumps(headers))
        db.execute("INSERT INTO outbox (message_id, key, value, headers) VALUES (?, ?, ?, ?)", event)
    return int(order)


def send_oldest(db: sqlite3.Connection, producer: flotilla_client.Producer, topic: str) -> int:
    """Sends some rows, deletes them once they are stored, and returns their number."""
    rows = db.execute(OLDEST_ROWS).fetchall()
    for _, message_id, key, value, headers in rows:
        producer.send(topic, value, key=key, message_id=message_id, headers=json.loads(headers))
    producer.flush()  # After an error or a crash, the rows are sent again with the same message IDs.
    with db:
        db.executemany("DELETE FROM outbox WHERE id = ?", [row[:1] for row in rows])
    return len(rows)


def relay(path: str, topic: str) -> None:
    """Sends the outbox until an error is permanent. The system releases the lock when the process ends."""
    with open(f"{os.path.realpath(path)}.relay", "w") as lock, closing(_open(path)) as db:
        logging.info("waiting for the lock")
        fcntl.flock(lock, fcntl.LOCK_EX)
        logging.info("holding the lock")
        while True:
            try:
                with flotilla_client.connect() as client:
                    if (client.describe_topic(topic).dedup_window or 0) < DEDUP_WINDOW:
                        sys.exit(f"topic {topic} would store duplicates; set its dedup_window to at least {DEDUP_WINDOW}s")
                    producer = client.producer()
                    while True:
                        if not send_oldest(db, producer, topic):
                            time.sleep(POLL_INTERVAL)
            except flotilla_client.FlotillaError as error:
                if not (error.retriable or error.outcome_unknown):
                    raise
                logging.warning("retrying: %s", error)
                time.sleep(RETRY_DELAY)


def serve(path: str, port: int) -> None:
    """Accepts orders over HTTP, in the trace context of each request."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            if not (names := re.fullmatch(r"/([\w-]{1,100})/([\w-]{1,100})", self.path)):
                return self.send_error(400, "expected /CUSTOMER/ITEM")
            token = context.attach(propagate.extract({name.lower(): value for name, value in self.headers.items()}))
            try:
                with closing(_open(path)) as db:
                    order = place_order(db, names[1], names[2])
            finally:
                context.detach(token)
            self.send_response(201)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps({"order": order}).encode())

    with closing(_open(path)), ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        logging.info("listening on 127.0.0.1:%d", server.server_port)
        server.serve_forever()


def _open(path: str) -> sqlite3.Connection:
    db = sqlite3.connect(path, timeout=BUSY_TIMEOUT)
    # A power failure must not undo a commit whose event was sent.
    db.executescript(f"PRAGMA synchronous = FULL; {SCHEMA}")
    return db


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    match sys.argv[1:]:
        case ["serve", path, port] if port.isdecimal():
            serve(path, int(port))
        case ["relay", path, topic]:
            relay(path, topic)
        case _:
            sys.exit(__doc__)
