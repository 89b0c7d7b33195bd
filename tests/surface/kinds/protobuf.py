"""The services, messages and enums of the client API, from the descriptors that protoc builds."""

import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.json_format import MessageToDict

from ..model import Surface


def extract(root: Path, surface: Surface) -> None:
    sources = sorted(str(path.relative_to(root / "proto")) for path in (root / "proto/flotilla").rglob("*.proto"))
    with tempfile.NamedTemporaryFile() as output:
        command = [sys.executable, "-m", "grpc_tools.protoc", "-I.", f"--descriptor_set_out={output.name}", *sources]
        subprocess.run(command, cwd=root / "proto", check=True)
        image = MessageToDict(FileDescriptorSet.FromString(output.read()))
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
