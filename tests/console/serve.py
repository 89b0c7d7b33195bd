"""Runs the seeded cluster until it is interrupted, and prints the variables to connect to it."""

import signal
from contextlib import suppress
from shlex import quote

from deployment import deploy
from seed import seed

if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with suppress(KeyboardInterrupt), deploy() as cluster:
        seed(cluster)
        for name, value in cluster.variables.items():
            print(f"export {name}={quote(value)}")
        print(f"# Open {cluster.url()} and sign in with this token. Ctrl-C deletes the cluster.", flush=True)
        signal.pause()
