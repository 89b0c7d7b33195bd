"""Contexts that are none, and some that only look odd, after the cases of W3C's trace-context test suite.

    odd_contexts.py NODES TOPIC

Produces a record with each as the request's context and as the record's, and makes a call with each. Prints how many
of them were malformed, and which traces the odd ones belong to, as one JSON object.
"""

import json
import sys
from collections.abc import Mapping

from leader import Leader

TRACE = "12345678901234567890123456789012"
SPAN = "1234567890123456"

# What a reader of version 00 must ignore.
MALFORMED = {
    "no context at all": "nonsense",
    "version ff": f"ff-{TRACE}-{SPAN}-01",
    "version with a dot": f".0-{TRACE}-{SPAN}-01",
    "version with a dot behind": f"0.-{TRACE}-{SPAN}-01",
    "version too long": f"000-{TRACE}-{SPAN}-01",
    "version much too long": f"0000-{TRACE}-{SPAN}-01",
    "version too short": f"0-{TRACE}-{SPAN}-01",
    "trace id of zeros": f"00-{'0' * 32}-{SPAN}-01",
    "trace id with a dot": f"00-.{TRACE[1:]}-{SPAN}-01",
    "trace id with a dot behind": f"00-{TRACE[:-1]}.-{SPAN}-01",
    "trace id with a letter beyond f": f"00-{TRACE[:-1]}g-{SPAN}-01",
    "trace id too long": f"00-{TRACE}3-{SPAN}-01",
    "trace id too short": f"00-{TRACE[:-1]}-{SPAN}-01",
    "trace id in upper case": f"00-{'ABCDEF' + TRACE[6:]}-{SPAN}-01",
    "span id of zeros": f"00-{TRACE}-{'0' * 16}-01",
    "span id with a dot": f"00-{TRACE}-.{SPAN[1:]}-01",
    "span id with a dot behind": f"00-{TRACE}-{SPAN[:-1]}.-01",
    "span id too long": f"00-{TRACE}-{SPAN}7-01",
    "span id too short": f"00-{TRACE}-{SPAN[:-1]}-01",
    "span id in upper case": f"00-{TRACE}-{'ABCDEF' + SPAN[6:]}-01",
    "flags with a dot": f"00-{TRACE}-{SPAN}-.0",
    "flags with a dot behind": f"00-{TRACE}-{SPAN}-0.",
    "flags too long": f"00-{TRACE}-{SPAN}-001",
    "flags too short": f"00-{TRACE}-{SPAN}-1",
    "flags in upper case": f"00-{TRACE}-{SPAN}-0B",
    "no flags": f"00-{TRACE}-{SPAN}",
    "version 00 with more": f"00-{TRACE}-{SPAN}-01-what-the-future-will-be-like",
    "version 00 with a dash more": f"00-{TRACE}-{SPAN}-01-",
    "later version with more behind no dash": f"cc-{TRACE}-{SPAN}-01.what-the-future-will-be-like",
    "underscores": f"00_{TRACE}_{SPAN}_01",
}
# Blanks around a value of metadata belong to nobody, those in a field are part of it.
MALFORMED_FIELDS = {
    "blank before": f" 00-{TRACE}-{SPAN}-01",
    "blank behind": f"00-{TRACE}-{SPAN}-01 ",
    "tabs around": f"\t00-{TRACE}-{SPAN}-01\t",
}
# What a reader of version 00 must take, each with a trace id of its own.
ODD = {
    "later version": "cc-{}-{}-01",
    "later version with more": "cc-{}-{}-01-what-the-future-will-be-like",
    "flags that nobody knows yet": "00-{}-{}-ff",
}


def main(nodes: str, topic: str) -> None:
    leader = Leader(nodes, topic)

    def produce(name: str, headers: Mapping[str, str], traceparent: str) -> None:
        if reason := leader.produce(headers, traceparent):
            sys.exit(f"odd_contexts: {name}: rejected: {reason}")

    counted = 0
    for name, text in (MALFORMED | MALFORMED_FIELDS).items():
        produce(name, {}, text)
        produce(name, {"traceparent": text}, "")
        counted += 2
    for text in MALFORMED.values():
        leader.node_id({"traceparent": text})
        counted += 1
    odd = {}
    for number, (name, text) in enumerate(ODD.items(), 1):
        odd[name] = f"{0x0DD << 96 | number:032x}"
        produce(name, {}, text.format(odd[name], SPAN))
    print(json.dumps({"malformed": counted, "trace": TRACE, "parent": SPAN, "odd": odd}))


if __name__ == "__main__":
    main(*sys.argv[1:])
