"""Stands in for a bank and a warehouse. As in their real APIs, a repeated call for an order has no further effect."""

import sqlite3
from contextlib import closing
from typing import Any

Order = dict[str, Any]


def charge(order: Order) -> None:
    """Debits the customer."""
    _record("charges", order, "charged")


def refund(order: Order) -> None:
    """Credits the customer."""
    _record("refunds", order, "refunded")


def ship(order: Order) -> bool:
    """Returns false if the item is sold out, or the order was cancelled."""
    return order["item"] != "unicorn" and _record("warehouse", order, "shipped") == "shipped"


def cancel(order: Order) -> bool:
    """Returns false if the order was shipped."""
    return _record("warehouse", order, "cancelled") == "cancelled"


def _record(ledger: str, order: Order, entry: str) -> str:
    """Returns the order's first entry in the ledger, which is final."""
    with closing(sqlite3.connect("partners.db", timeout=60)) as db, db:
        db.execute("CREATE TABLE IF NOT EXISTS entries (ledger, id, entry, PRIMARY KEY (ledger, id))")
        db.execute("INSERT OR IGNORE INTO entries VALUES (?, ?, ?)", (ledger, order["order"], entry))
        [(first,)] = db.execute("SELECT entry FROM entries WHERE ledger = ? AND id = ?", (ledger, order["order"]))
    return str(first)
