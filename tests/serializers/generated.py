"""Runs pydantic, zod, Avro's Java library and protoc, and returns their schemas and values for tools.py."""

import base64
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal
from uuid import UUID

from google.protobuf import descriptor_pb2  # type: ignore[import-untyped,unused-ignore]
from pydantic import Field, create_model

HERE = Path(__file__).resolve().parent


@dataclass
class Case:
    name: str
    kind: str
    # Each is backward compatible with the previous one.
    versions: list[str]
    valid: list[bytes]
    invalid: list[bytes] = field(default_factory=list)
    # Part of the error for the first version. An Avro schema can still be imported.
    refusal: str = ""


def run(*command: str, stdin: bytes = b"") -> bytes:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=True, timeout=120).stdout


def model(name: str, /, **fields: Any) -> Any:
    return create_model(name, **fields)


def pydantic_cases() -> Iterator[Case]:
    price = Annotated[Decimal, Field(max_digits=5, decimal_places=2)]
    types: dict[str, tuple[Any, list[Any], list[Any]]] = {
        "decimal": (Decimal, [Decimal("-12.50")], ["", "+.", "1,5"]),
        "price": (price, [Decimal("123.45")], ["", "+."]),
        "datetime": (datetime, [datetime.fromisoformat("2024-02-29T13:45"), datetime.now(UTC)], [1]),
        "times": (tuple[date, time, timedelta], [(date.min, time(1), timedelta(days=-1.5))], [[]]),
        "keys": (dict[UUID, set[int]] | None, [{UUID(int=1): {1}}, None], [{"a": [1, 1]}]),
    }
    for mode in ("validation", "serialization"):
        for name, (kind, valid, invalid) in types.items():
            old, new = model("M", x=(kind, ...)), model("M", x=(kind, ...), note=(str | None, None))
            yield Case(
                f"pydantic-{name}-{mode}",
                "JSON",
                [json.dumps(version.model_json_schema(mode=mode)) for version in (old, new)],
                [new(x=value).model_dump_json().encode() for value in valid],
                [json.dumps({"x": value}).encode() for value in invalid],
            )

    def event(**more: Any) -> Any:
        kind, size = (Literal["a"], "a"), (Literal["s"], "s")
        small, large = model("S", kind=kind, size=size, **more), model("L", kind=kind, size=(Literal["l"], "l"))
        sized = Annotated[small | large, Field(discriminator="size")]  # type: ignore[valid-type]
        return model("Event", body=(sized | model("B", kind=(Literal["b"], "b")), Field(discriminator="kind")))

    events = [event(), event(count=(int, 0)), event(count=(float, 0))]
    value = events[-1](body={"kind": "a", "size": "s"}).model_dump_json().encode()
    versions = [json.dumps(version.model_json_schema()) for version in events]
    yield Case("pydantic-union", "JSON", versions, [value], [b'{"body": {"kind": "c"}}'])


def zod_cases() -> Iterator[Case]:
    for case in json.loads(run("node", str(HERE / "zod.cjs"))):
        valid, invalid = ([json.dumps(value).encode() for value in case[key]] for key in ("valid", "invalid"))
        yield Case(f"zod-{case['name']}", "JSON", [json.dumps(schema) for schema in case["versions"]], valid, invalid)


def avro_cases() -> Iterator[Case]:
    def record(*fields: Any, name: str = "R") -> str:
        return json.dumps({"type": "record", "name": name, "fields": [{"name": "a", "type": "int"} | f for f in fields]})

    fixed, enum = {"type": "fixed", "name": "F", "size": 2}, {"type": "enum", "name": "E", "symbols": ["A"]}
    defaults = [("string", None), ("double", "0.0"), (fixed, "a"), (enum, "B"), (json.loads(record(name="S")), {"b": 1})]
    texts = [
        *(record({}, name=name) for name in ("db-1.shop.R", "com.x.Outer$.R")),
        *(record({"name": name}) for name in ("größe", 'a "b"')),
        *(record({"type": kind, "default": default}) for kind, default in defaults),
        *(record({"type": first}, {"name": "b", "type": fixed}) for first in ("F", fixed)),
        '/* A comment. */ {"type": "int", "doc": "a", "doc": "b"}',
    ]
    for index, case in enumerate(json.loads(run("java", str(HERE / "AvroTool.java"), stdin=json.dumps(texts).encode()))):
        value, refusal = bytes.fromhex(case["value"]), "" if case["is_new"] else "not a valid name"
        yield Case(f"avro-{index}", "AVRO", [case["text"]], [value], [value + b"\0"], refusal)


def protoc_cases() -> Iterator[Case]:
    """Each file is registered as text and as the descriptor that serializers send."""
    common = "map<string, M> children = 2; oneof choice { sint64 number = 3; bytes data = 4; } reserved 9 to 11;"
    files = {
        "proto2": f"syntax = 'proto2'; message M {{ required string a = 1 [default = '\\n']; {common} "
        "repeated group G = 5 { optional double d = 1 [default = -inf]; } extensions 100 to max; }",
        "proto3": f"syntax = 'proto3'; message M {{ optional string a = 1 [json_name = 'A']; {common} }}",
        "editions": f"edition = '2023'; message M {{ string a = 1; {common} }}",
    }
    for name, text in files.items():
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "m.proto").write_text(text)
            protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{directory}", "m.proto"]
            run(*protoc, f"-o{directory}/out")
            file = descriptor_pb2.FileDescriptorSet.FromString(Path(directory, "out").read_bytes()).file[0]
            value = run(*protoc, "--encode=M", stdin=b"a: 'x' number: -1 children { key: 'k' value { a: '' } }")
        refusal = "editions are not supported" if name == "editions" else ""
        for form, definition in (("text", text), ("descriptor", base64.b64encode(file.SerializeToString()).decode())):
            yield Case(f"protoc-{name}-{form}", "PROTOBUF", [definition], [value], [value[:-1]], refusal)


def cases() -> list[Case]:
    return [*pydantic_cases(), *zod_cases(), *avro_cases(), *protoc_cases()]
