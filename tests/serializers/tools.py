"""Registers, evolves and uses the schemas of generated.py. `scripts/soak once confluent` runs it.

Usage: tools.py FLOTILLA URL, with FLOTILLA_ENDPOINTS, NODE_PATH for zod and CLASSPATH for Avro set.
"""

import json
import subprocess
import sys
import traceback
from functools import partial
from typing import Any

import fastavro
import requests  # type: ignore[import-untyped,unused-ignore]
from generated import Case, cases

FLOTILLA, URL = sys.argv[1:]


def flotilla(line: str, stdin: str = "", status: int = 0) -> str:
    command = [FLOTILLA, *line.split()]
    result = subprocess.run(command, input=stdin, capture_output=True, encoding="utf-8", check=False, timeout=120)
    assert result.returncode == status, (line, stdin, result.stderr)
    return result.stderr if status else result.stdout


def rest(method: str, path: str, **body: Any) -> Any:
    return requests.request(method, URL + path, json=body or None, timeout=60).json()


def register(subject: str, kind: str, schema: str, **more: Any) -> int:
    response = rest("POST", f"/subjects/{subject}/versions", schemaType=kind, schema=schema, **more)
    assert "id" in response, response
    return int(response["id"])


def prefix(schema_id: int) -> str:
    return f"00{schema_id:08x}"


def use(case: Case) -> None:
    name, path, more = case.name, f"/subjects/{case.name}", {}
    if case.refusal:
        response = rest("POST", f"{path}/versions", schemaType=case.kind, schema=case.versions[0])
        assert case.refusal in response.get("message", ""), response
        if case.kind != "AVRO":
            return
        rest("PUT", f"/mode/{name}?force=true", mode="IMPORT")
        more = {"id": max(schema["id"] for schema in rest("GET", "/schemas?deleted=true")) + 1}
    ids = [register(name, case.kind, version, **more) for version in case.versions]
    rest("DELETE", f"/mode/{name}")
    assert register(name, case.kind, case.versions[-1]) == ids[-1], "a serializer registers its schema again"
    assert rest("POST", path, schemaType=case.kind, schema=case.versions[-1])["id"] == ids[-1]

    flotilla(f"topic create {name} -p 1 --schema-subject {name}")
    produce, start = rf"produce {name} -f %v{{hex}}\n", prefix(ids[-1]) + ("00" if case.kind == "PROTOBUF" else "")
    assert case.valid
    flotilla(produce, "".join(f"{start}{value.hex()}\n" for value in case.valid))
    for value in case.invalid:
        assert "$" in flotilla(produce, f"{start}{value.hex()}\n", status=1), "the error has the path of a field"
    lines = flotilla(f"consume {name} --until-end --output jsonl").splitlines()
    assert ["decoded" in json.loads(line) for line in lines] == [True] * len(case.valid), lines


def resolved_references() -> None:
    """Both references define Address."""
    address = {"type": "record", "name": "Address", "fields": [{"name": "zip", "type": "int"}]}
    names = ("Buyer", "Seller")
    for name in names:
        register(name, "AVRO", json.dumps({"type": "record", "name": name, "fields": [{"name": "at", "type": address}]}))
    sale = {"type": "record", "name": "Sale", "fields": [{"name": name, "type": name} for name in names]}
    references = [{"name": name, "subject": name, "version": 1} for name in names]
    schema_id = register("sale", "AVRO", json.dumps(sale), references=references)
    resolved = json.loads(rest("GET", f"/schemas/ids/{schema_id}?format=resolved")["schema"])
    assert fastavro.validate({name: {"at": {"zip": 1}} for name in names}, resolved)


def keys_and_foreign_types() -> None:
    key = register("parts-key", "AVRO", '{"type": "record", "name": "Key", "fields": [{"name": "id", "type": "int"}]}')
    envelope = "import 'google/protobuf/any.proto'; message Envelope { google.protobuf.Any body = 1; bool is_last = 2; }"
    value = register("parts-value", "PROTOBUF", f"syntax = 'proto3'; {envelope}")
    flotilla("topic create parts -p 1 --schema-subject parts-value")
    body = b"\x0a\x0c\x0a\x06a/Part\x12\x02\x08\x07"
    flotilla(r"produce parts -f %k{hex},%v{hex}\n", f"{prefix(key)}02,{prefix(value)}00{body.hex()}\n")
    assert json.loads(flotilla("consume parts --until-end")) == {"body": {"@type": "a/Part", "@value": "CAc="}}

    register("part", "PROTOBUF", "syntax = 'proto3'; message Part { int32 size = 1; }")
    record = json.loads(flotilla("consume parts --until-end --decode --print-defaults --output jsonl"))
    assert record["decoded_key"] == {"id": 1}
    assert record["decoded"] == {"body": {"@type": "a/Part", "size": 7}, "isLast": False}


if __name__ == "__main__":
    tests: dict[str, Any] = {case.name: partial(use, case) for case in cases()}
    tests |= {test.__name__: test for test in (resolved_references, keys_and_foreign_types)}
    failed = []
    for title, test in tests.items():
        try:
            test()
        except (AssertionError, ValueError):
            failed.append(title)
            print(f"{title}: {traceback.format_exc(limit=-1)}")
    print(f"{len(tests) - len(failed)} of {len(tests)} passed")
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)
