"""The routes and query parameters of the HTTP API, the registry's REST API and the monitoring port."""

import re
from pathlib import Path

from ..model import Surface, only, rust_sources
from .json_fields import dereference, operations


def extract(root: Path, surface: Surface) -> None:
    for source in rust_sources(root, "crates/server/src/**/*.rs").values():
        for table in re.findall(r"(?s)const ROUTES:.*?\];", source):
            for route in re.findall(r'"([A-Z]+ /[^"]*)"', table):
                surface.add(re.sub(r"\{\w+\}", "{}", route), "route")
        for path, method in re.findall(r'\.route\(\s*"(/[^"]*)",\s*(\w+)\(', source):
            surface.add(f"{method.upper()} {path}", "route")
    for route, operation, document in operations(root):
        parameters = [dereference(document, parameter) for parameter in operation.get("parameters", [])]
        query = [parameter for parameter in parameters if parameter["in"] == "query"]
        surface.add(route, only(parameter["name"] for parameter in query if parameter.get("required")))
        for parameter in query:
            name, schema = parameter["name"], dereference(document, parameter["schema"])
            surface.add(route, f"?{name}: {schema.get('type')}", *(f"?{name} = {value}" for value in schema.get("enum", [])))
            if "default" in schema:
                surface.add(route, f"?{name} default = {schema['default']}")
    for source in rust_sources(root, "crates/server/src/web/registry/query.rs").values():
        for arm in re.findall(r'(?m)^ +((?:\| )?"\w+"(?: \| "\w+")*)(?: =>| if |$)', source):
            surface.add("registry", *(f"?{name}" for name in re.findall(r"\w+", arm)))
