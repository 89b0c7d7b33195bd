"""The JSON fields of the CLI's output, the HTTP API and the registry's REST API."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..model import Surface, only, read, rust_sources
from . import cli

OPENAPI = "crates/server/src/web/api/openapi.json"

# JSON that has no schema. Its entries are the keys that these files write or read, without their nesting.
UNDECLARED = {
    "flotilla, in any output": ["crates/cli/src/**/*.rs", "crates/export/src/**/*.rs"],
    "flotilla, in errors": ["crates/cli/src/exit.rs"],
    "flotilla, in records": ["crates/export/src/json.rs"],
    "registry": ["crates/server/src/web/registry/*.rs", "crates/server/src/web/registry.rs", "crates/server/src/web/error.rs"],
}
KEY = re.compile(r'(?<!\\)"(\w+)":|\["(\w+)"\] =|\.take(?:::<\w+>)?\("(\w+)"')


def extract(root: Path, surface: Surface) -> None:
    for heading, body in cli.sections(root):
        if heading.endswith(" fields") and "Printed by" in body:
            for command in re.findall(r"`(flotilla [^`]+)`", body.partition("Each item")[0]):
                surface.add(command, *(name for name, *_ in cli.rows(body)))
    for owner, patterns in UNDECLARED.items():
        for source in rust_sources(root, *patterns).values():
            surface.add(owner, *("".join(groups) for groups in KEY.findall(re.sub(r"(?m)^\s*//.*", "", source))))
    for route, operation, document in operations(root):
        bodies = {"request": operation.get("requestBody", {}), **operation["responses"]}
        for name, body in bodies.items():
            for media in dereference(document, body).get("content", {}).values():
                add_schema(surface, document, f"{route} {name}", "body", media.get("schema", {}), name == "request")


def operations(root: Path) -> Iterator[tuple[str, Any, Any]]:
    """Yields the route of each operation of the HTTP API, the operation and the whole document."""
    document = json.loads(read(root / OPENAPI)) if (root / OPENAPI).exists() else {"paths": {}}
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            if method != "parameters":
                yield f"{method.upper()} {re.sub(r'{[a-z_]+}', '{}', path)}", operation, document


def dereference(document: Any, value: Any) -> Any:
    if "$ref" not in value:
        return value
    *_, section, name = value["$ref"].split("/")
    return document["components"][section][name]


def add_schema(surface: Surface, document: Any, owner: str, path: str, schema: Any, is_request: bool) -> None:
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        surface.add(owner, f"{path}: {name}")
        owner, path, schema = f"HTTP {name}", "body", dereference(document, schema)
    kinds = schema.get("type", [])
    kinds = [kinds] if isinstance(kinds, str) else sorted(kinds)
    # A request may accept more types later, but a response must not return more.
    surface.add(owner, *(f"{path}: {kind}" for kind in (kinds or ["any"] if is_request else [" | ".join(kinds) or "any"])))
    surface.add(owner, *(f"{path} = {value}" for value in schema.get("enum", [])))
    if "default" in schema:
        surface.add(owner, f"{path} default = {json.dumps(schema['default'])}")
    prefix = f"{path}.".removeprefix("body.")
    if is_request and "properties" in schema:
        surface.add(f"{owner} {path}".removesuffix(" body"), only(schema.get("required", [])))
    elif not is_request:
        surface.add(owner, *(f"{prefix}{name} always" for name in schema.get("required", [])))
    children = [(prefix + name, child) for name, child in schema.get("properties", {}).items()]
    children += [(f"{path}[]", schema.get(key)) for key in ("items", "additionalProperties")]
    children += [(path, child) for key in ("oneOf", "allOf", "anyOf") for child in schema.get(key, [])]
    for child_path, child in children:
        if isinstance(child, dict):
            add_schema(surface, document, owner, child_path, child, is_request)
