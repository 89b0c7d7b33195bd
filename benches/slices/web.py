"""A client of the web port, for the HTTP API and SQS."""

import http.client
import json
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from .cluster import Cluster
from .processes import TIMEOUT_SECONDS, BenchmarkError

Request = Callable[..., Any]


@contextmanager
def connect(cluster: Cluster, node: int) -> Iterator[Request]:
    """Yields a function that sends a GET, or with a body a POST, and returns the response. It takes a path or an SQS action."""
    with closing(http.client.HTTPConnection(cluster.web[node], timeout=TIMEOUT_SECONDS)) as connection:

        def request(target: str, **body: object) -> Any:
            path, headers = target, {"Content-Type": "application/json"}
            if not target.startswith("/"):
                path, headers = "/", {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{target}"}
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            if response.status != 200:
                raise BenchmarkError(f"{target} failed: {response.read()!r}")
            return json.load(response)

        yield request
