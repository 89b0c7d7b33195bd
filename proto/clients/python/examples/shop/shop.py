"""The services of docs/using/fan-out.md. Usage: shop.py billing|shipping|refunds|mail"""

import sys

import partners

import flotilla_client
from flotilla_client import Job, Reject


class Shop:
    """Has a handler for each queue of shop.yaml."""

    def __init__(self, client: flotilla_client.Client) -> None:
        self.events = client.producer()

    def billing(self, job: Job) -> None:
        """Charges the customer."""
        partners.charge(job.data)
        self.publish("order.paid", job)

    def shipping(self, job: Job) -> None:
        """Sends the parcel."""
        if not partners.ship(job.data):
            raise Reject("sold out or cancelled")
        self.publish("order.shipped", job)

    def refunds(self, job: Job) -> None:
        """Undoes the charge of an order that shipping has dead-lettered."""
        if partners.cancel(job.data):
            partners.refund(job.data)
            self.publish("order.refunded", job)
        else:  # The parcel left, but its job was not acknowledged.
            self.publish("order.shipped", job)

    def mail(self, job: Job) -> None:
        """Notifies the customer."""
        print(job.routing_key, job.data["item"], flush=True)

    def publish(self, event: str, job: Job) -> None:
        """Returns once the event is stored. The topic drops a repetition."""
        message_id = f"{event}-{job.data['order']}"
        self.events.send("orders", job.value, key=job.key, routing_key=event, message_id=message_id).result()


if __name__ == "__main__":
    if sys.argv[1:] not in (["billing"], ["shipping"], ["refunds"], ["mail"]):
        sys.exit(__doc__)
    with flotilla_client.connect() as client:
        client.queue(sys.argv[1]).work(getattr(Shop(client), sys.argv[1]), concurrency=4)
