"""Sample data and traffic of an online shop, plus hostile text wherever a user can put text."""

import itertools
import json
import math
import random
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from shlex import quote

from deployment import Deployment, wait_until

SCHEMAS = Path(__file__).parent / "schemas"
# If a page fails to escape this, it has an element that matches INJECTED.
MARKUP = "\"'></textarea></title><img/data-injected/src=x>"
INJECTED = "[data-injected]"
HOSTILE = f"{MARKUP}\u202egpj.exe\x1b[31m"
LONGEST_NAME = "partner.import." + "x" * 234

CUSTOMERS = ["Ada Okafor", "Jonas Müller", "佐藤 花子", "Priya Nair", "ليلى حداد"]
VALUES: dict[str, Callable[[int], object]] = {
    "orders": lambda n: {
        "id": f"order-{n}",
        "customer": CUSTOMERS[n % 5],
        "status": ["created", "paid", "shipped"][n % 3],
        "items": [{"sku": f"SKU-{n * 37 % 900 + 100}", "quantity": n % 4 + 1}],
    },
    # JavaScript would round these ids.
    "payments": lambda n: {"id": str(2**62 + n), "order": f"order-{n}", "cents": n * 731 % 20000, "currency": "EUR"},
    "shipments": lambda n: {"order": f"order-{n}", "carrier": ["DHL", "UPS"][n % 2], "grams": n * 53 % 4000},
    "refunds": lambda n: {"order": f"order-{n}", "amount": {"cents": n * 731 % 20000, "currency": "EUR"}, "reason": "late"},
    "page-views": lambda n: {"path": f"/products/{n * 37 % 900 + 100}", "load_ms": n * 17 % 400},
    "emails": lambda n: {"to": f"customer{n}@example.com", "template": "order-confirmation"},
}
TRANSACTIONS = {"refund-batch-eu": 340, "refund-batch-us": 25}
KEYED = r"-f '%k %v\n'"


def seed(cluster: Deployment) -> None:
    _topics(cluster)
    _hostile_topic(cluster)
    _refunds(cluster)
    _stream_groups(cluster)
    _queue_groups(cluster)
    _access(cluster)
    _traffic(cluster, "orders", per_second=40)
    _traffic(cluster, "page-views", per_second=300)


def _records(topic: str, first: int, count: int) -> str:
    return "".join(f"order-{n} {json.dumps(VALUES[topic](n), ensure_ascii=False)}\n" for n in range(first, first + count))


def _topics(cluster: Deployment) -> None:
    for topic, partitions, count, owner, description in [
        ("orders", 6, 4800, "checkout", "State changes of orders"),
        ("payments", 3, 1900, "finance", "Captured payments"),
        ("shipments", 3, 640, "logistics", "Parcels that have left the warehouse"),
        ("page-views", 3, 12000, "growth", "Page views of the storefront"),
        ("emails", 2, 260, "messaging", "Outgoing email"),
    ]:
        options = f"-p {partitions} --label owner={owner} --label 'description={description}' --trace-sample-ratio 0.01"
        for schema in SCHEMAS.glob(f"{topic}.*"):
            cluster.cli(f"schema register {topic}-value {quote(str(schema))} --owner {owner} --description '{description}'")
            options += f" --schema-subject {topic}-value"
        cluster.cli(f"topic create {topic} {options}")
        cluster.cli(
            f"produce {topic} {KEYED} -H source={owner} --routing-key eu.{topic} --trace-ratio 1", _records(topic, 0, count)
        )

    shipment = json.loads((SCHEMAS / "shipments.avsc").read_text())
    shipment["fields"].append({"name": "express", "type": "boolean", "default": False})
    (cluster.directory / "shipments.avsc").write_text(json.dumps(shipment, indent=2))
    cluster.cli("schema register shipments-value shipments.avsc")
    cluster.cli(f"produce payments {KEYED} --transactional-id settlement", _records("payments", 1900, 20))
    cluster.cli(f"topic create {LONGEST_NAME} -p 1")


def _hostile_topic(cluster: Deployment) -> None:
    markup = quote(MARKUP)
    (cluster.directory / "webhooks.json").write_text(json.dumps({"description": HOSTILE, "properties": {MARKUP: {}}}))
    cluster.cli(f"schema register webhooks-value webhooks.json --owner {markup} --description {markup} --label note={markup}")
    cluster.cli(f"topic create webhooks -p 1 --label owner={markup} --label description={markup}")
    records = [
        {"key": HOSTILE, "value": HOSTILE, "message_id": MARKUP},
        {"key": "json", "value": json.dumps({HOSTILE: HOSTILE})},
        {"key": "binary", "value": "AAH+/4CB", "value_encoding": "base64"},
        {"key": "tombstone", "value": None},
        {"key": "large", "value": "x" * 1_000_000},
    ]
    cluster.cli(
        f"produce webhooks -f json -H {quote(MARKUP.replace('=', '/'))}={quote(HOSTILE)} --trace-ratio 1",
        "\n".join(map(json.dumps, records)),
    )
    cluster.cli(f"queue receive webhooks -g dispatcher --reject {quote(HOSTILE)} -n 3 --meta-only")
    cluster.cli(f"schedule create ping --topic webhooks --cron '0 3 29 2 *' --zone Europe/Berlin --value {quote(HOSTILE)}")


def _refunds(cluster: Deployment) -> None:
    """A schema with a reference and a deleted version, and two open transactions that block a group."""
    money = {"type": "object", "properties": {"cents": {"type": "integer"}, "currency": {"enum": ["EUR", "USD"]}}}
    cluster.cli("schema register common/money /dev/stdin --format json-schema --owner platform", json.dumps(money))
    reasons = ["damaged", "late", "unwanted"]
    for count, commit in enumerate(["3f9c2ab", "b71e04d", "e58a6c1"], 1):
        fields = {"order": {"type": "string"}, "amount": {"$ref": "money.json"}, "reason": {"enum": reasons[:count]}}
        cluster.cli(
            "schema register refunds-value /dev/stdin --format json-schema --reference money.json=common/money@1 "
            f"--owner finance --description 'Approved refunds' --label commit={commit}",
            json.dumps({"title": "Refund", "type": "object", "properties": fields}),
        )
    cluster.cli("schema delete refunds-value@1 --yes")
    cluster.cli("schema update refunds-value --compatibility backward-transitive")
    cluster.cli("topic create refunds -p 3 --schema-subject refunds-value")
    cluster.cli("group seek accounting --topic refunds --to 0 --yes")
    _open_transactions(cluster)


def renew_transactions(cluster: Deployment) -> None:
    """Replaces the open transactions, which expire after 15 minutes, the longest possible timeout."""
    for name in TRANSACTIONS:
        with suppress(subprocess.CalledProcessError):  # It has expired.
            cluster.cli(f"txn abort {name} --yes")
    _open_transactions(cluster)


def _open_transactions(cluster: Deployment) -> None:
    for name, count in TRANSACTIONS.items():
        producer = cluster.spawn(f"produce refunds {KEYED} --transactional-id {name} --transaction-timeout 15m")
        assert producer.stdin
        producer.stdin.write(_records("refunds", 0, count).encode())
    wait_until(lambda: cluster.cli("txn list --topic refunds").count("ONGOING") == len(TRANSACTIONS))


def _stream_groups(cluster: Deployment) -> None:
    for group, topic, consumed in [("analytics", "orders", 900), ("ledger", "payments", 700), ("tracking", "shipments", 250)]:
        cluster.cli(f"consume {topic} -g {group} -n {consumed}")
    for _ in range(2):
        cluster.spawn("consume orders -g billing")
    cluster.spawn(f"consume orders page-views -g recommendations --instance-id worker-0 --rack {quote(MARKUP)}")
    wait_until(lambda: ",STABLE,2," in cluster.cli("group describe billing -o csv"))
    wait_until(lambda: ",STABLE,1," in cluster.cli("group describe recommendations -o csv"))


def _queue_groups(cluster: Deployment) -> None:
    cluster.cli("queue receive emails -g mailer --ack -n 120")
    cluster.cli("queue receive emails -g mailer --reject '550 mailbox unavailable' -n 7")
    cluster.cli(f"produce emails {KEYED} --deliver-after 6h", _records("emails", 260, 15))
    cluster.cli("queue create payments -g fraud-check --order key --canary 10% --max-rate 500/s --max-deliveries 3")
    cluster.cli("queue receive payments -g fraud-check --ack -n 200")
    cluster.cli("queue receive payments -g fraud-check --reject 'risk service: unknown merchant' -n 4")
    cluster.spawn("queue receive shipments -g label-printer --ack")
    wait_until(lambda: cluster.cli("dead-letter list emails -g mailer").count("REJECTED") == 7)


def _access(cluster: Deployment) -> None:
    cluster.cli("token create billing --lifetime 90d")
    cluster.cli("access grant billing read topic:orders")
    cluster.cli("access grant billing read group:billing")
    cluster.cli("quota set billing --fetch 50MiB")
    for principal, acl, lifetime in [
        ("operations", "admin cluster", "365d"),
        ("checkout", "write,create 'topic:orders*'", "3d"),
        ("settlement", "write transactional_id:settlement", "90d"),
    ]:
        cluster.cli(f"access grant {principal} {acl}")
        token = cluster.cli(f"token create {principal} --lifetime {lifetime}")
    cluster.cli(f"token rotate {token.split('_')[1]}")
    cluster.cli("access grant CN=mailer,O=Shop read topic:emails")
    cluster.cli("quota set checkout --produce 10MiB --requests 2000")
    cluster.cli(f"quota set {quote(MARKUP)} --fetch 1MiB")
    cluster.cli(f"token create {quote(MARKUP)}")
    cluster.cli(f"access grant {quote(MARKUP)} read topic:webhooks")


def _traffic(cluster: Deployment, topic: str, per_second: int) -> None:
    """Produces at a varying rate until the cluster stops."""
    producer = cluster.spawn(f"produce {topic} {KEYED}")

    def feed() -> None:
        assert producer.stdin
        first = 100_000
        with suppress(BrokenPipeError):
            for tick in itertools.count():
                count = round(per_second / 2 * (random.uniform(0.7, 1.3) + 0.3 * math.sin(tick / 40)))
                producer.stdin.write(_records(topic, first, count).encode())
                first += count
                time.sleep(0.5)

    threading.Thread(target=feed, daemon=True).start()
