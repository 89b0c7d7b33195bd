"""Verifies that the manual's Python producer and TypeScript worker appear in one trace. The argument is Jaeger's binary."""

import json
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from pages import ROOT, TIMEOUT, extract, new_cluster, running

SERVICES = {"shop", "mailer", "flotilla-node-1", "flotilla-node-2", "flotilla-node-3"}


def query(url: str, is_complete: Callable[[Any], bool]) -> Any:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline, body = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline:
        with suppress(OSError), opener.open(url, timeout=10) as response:
            if is_complete(body := json.load(response)):
                return body
        time.sleep(0.1)
    sys.exit(f"error: the response of {url} is incomplete: {body}")


def spans_of(body: Any) -> dict[tuple[str, str], Any]:
    """Maps service and operation to the span."""
    [trace] = body["data"]
    return {(trace["processes"][span["processID"]]["serviceName"], span["operationName"]): span for span in trace["spans"]}


def main(binary: str) -> None:
    [producer], [worker] = extract("python", jaeger=True), extract("typescript", jaeger=True)
    cluster = new_cluster()
    # The nodes do not use these ports of their range.
    names = ("OTLP", "PAGE", "QUERY", "OTLP_HTTP")
    ports = {f"JAEGER_{name}_PORT": str(cluster.port + 300 + index) for index, name in enumerate(names)}
    otlp, api = f"http://127.0.0.1:{ports['JAEGER_OTLP_PORT']}", f"http://127.0.0.1:{ports['JAEGER_PAGE_PORT']}/api"
    cluster.settings = f"[telemetry.traces]\nendpoint = '{otlp}'"
    # Jaeger traces its own queries, and would export them to the default port.
    environment = ports | {"OTEL_TRACES_SAMPLER": "always_off", "OTEL_EXPORTER_OTLP_ENDPOINT": otlp}
    with subprocess.Popen([binary, "--config", ROOT / "deploy/jaeger/memory.yaml"], env=environment) as jaeger:
        try:
            query(f"{api}/services", bool)
            with running(cluster) as variables:
                variables["OTEL_EXPORTER_OTLP_ENDPOINT"] = otlp
                [trace_id] = producer.run(variables | {"OTEL_SERVICE_NAME": "shop"})
                worker.run(variables)
                body = query(f"{api}/traces/{trace_id}", lambda body: {service for service, _ in spans_of(body)} == SERVICES)
        finally:
            jaeger.kill()
    spans = spans_of(body)
    print(*sorted(spans), sep="\n")
    for child in (("shop", "send emails"), ("mailer", "process emails")):
        parents = [reference["spanID"] for reference in spans[child]["references"] if reference["refType"] == "CHILD_OF"]
        assert parents == [spans["shop", "checkout"]["spanID"]], f"{child} is not a child of the application's span"


if __name__ == "__main__":
    main(*sys.argv[1:])
