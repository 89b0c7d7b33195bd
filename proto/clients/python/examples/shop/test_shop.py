"""Tests the routes and the handlers together, on a temporary node."""

from shop import Shop

import flotilla_client
from flotilla_client.testing import DevServer


def test_refund() -> None:
    """A sold-out item is charged and then refunded."""
    events = []
    with DevServer(definitions="shop.yaml") as server, flotilla_client.connect(server.endpoint) as client:
        shop = Shop(client)
        client.queue("billing").send({"order": 2000, "item": "unicorn"}, key="ada", routing_key="order.placed")
        for name in ("billing", "shipping", "refunds"):
            client.queue(name).work(getattr(shop, name), until_empty=True, skip_delays=True)
        client.queue("mail").work(lambda job: events.append(job.routing_key), until_empty=True)
    assert events == ["order.placed", "order.paid", "order.refunded"]
