"""The services, messages and enums of the client API, from the descriptors that buf builds."""

import json
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from ..model import Surface
from .typescript import MODULES


def extract(root: Path, surface: Surface) -> None:
    # In `proto` itself, buf would also read the files of the client packages.
    with tempfile.TemporaryDirectory() as directory:
        shutil.copytree(root / "proto/flotilla", f"{directory}/flotilla")
        command = [str(MODULES / ".bin/buf"), "build", "--exclude-imports", "--exclude-source-info", "-o", "-#format=json"]
        image = json.loads(subprocess.run(command, cwd=directory, check=True, stdout=subprocess.PIPE).stdout)
    for file in image["file"]:
        package = file["package"]
        surface.add(file["name"], f"package = {package}")
        add_types(surface, package, file.get("messageType", []), file.get("enumType", []))
        for service in file.get("service", []):
            for method in service.get("method", []):
                request = "stream " * method.get("clientStreaming", False) + short(method["inputType"])
                response = "stream " * method.get("serverStreaming", False) + short(method["outputType"])
                surface.add(short(f"{package}.{service['name']}"), f"rpc {method['name']}({request}) {response}")


def add_types(surface: Surface, scope: str, messages: list[Any], enums: list[Any]) -> None:
    for enum in enums:
        surface.add(short(f"{scope}.{enum['name']}"), *(f"{value['name']} = {value['number']}" for value in enum["value"]))
    for message in messages:
        name = f"{scope}.{message['name']}"
        surface.add(short(name), "message", *(describe(field, message) for field in message.get("field", [])))
        add_types(surface, name, message.get("nestedType", []), message.get("enumType", []))


def describe(field: Any, message: Any) -> str:
    kind = short(field.get("typeName", "")) or field["type"].removeprefix("TYPE_").lower()
    if field.get("proto3Optional"):
        kind = f"optional {kind}"
    elif "oneofIndex" in field:
        kind += f" in {message['oneofDecl'][field['oneofIndex']]['name']}"
    elif field["label"] == "LABEL_REPEATED":
        kind = f"repeated {kind}"
    return f"{field['name']} = {field['number']} {kind}"


def short(name: str) -> str:
    return name.removeprefix(".").removeprefix("flotilla.v1.")
