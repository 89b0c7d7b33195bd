"""Requests of any API as dictionaries, encoded with the definitions in Kafka's own jar. kafka-python lacks the newer APIs."""

import io
import json
import re
import socket
import struct
import zipfile
from functools import cache
from typing import Any

from kafka.net.sasl.scram import ScramClient

from clients import INSTALLED

Message = dict[str, Any]
FORMATS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d", "uuid": "16s"}
SCRAM = "SCRAM-SHA-256"


class Connection:
    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)), timeout=120)

    def close(self) -> None:
        self._socket.close()

    def call(self, api: str, version: int, request: Message) -> Message:
        """Omitted fields have their defaults."""
        encoder, decoder = codec(f"{api}Request", version), codec(f"{api}Response", version)
        frame = struct.pack(">hhih", encoder.key, version, 0, 0) + encoder.no_tags + encoder.write(encoder.root, request)
        self._socket.sendall(len(frame).to_bytes(4) + frame)
        with self._socket.makefile("rb") as stream:
            frame = stream.read(int.from_bytes(stream.read(4)))
        if not frame:
            raise ConnectionError(api)
        return dict(decoder.read(decoder.root, io.BytesIO(frame[4 + len(decoder.no_tags) :])))

    def use_token(self, token: str) -> None:
        self.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
        self._authenticate(f"\0admin\0{token}".encode())

    def use_password(self, user: str, password: str) -> None:
        self.call("SaslHandshake", 1, {"Mechanism": SCRAM})
        client = ScramClient(user, password, SCRAM)
        client.process_server_first_message(self._authenticate(client.first_message()))
        self._authenticate(client.final_message())

    def _authenticate(self, message: bytes) -> bytes:
        response = self.call("SaslAuthenticate", 1, {"AuthBytes": message})
        assert response["ErrorCode"] == 0, response
        return bytes(response["AuthBytes"])


class Codec:
    """One version of a message. Tagged fields are skipped."""

    def __init__(self, name: str, version: int) -> None:
        text = _jar().read(f"common/message/{name}.json").decode()
        definition = json.loads(re.sub(r"(?m)^\s*//.*", "", text))
        self.key, self.root, self._version = definition["apiKey"], name, version
        self._is_flexible = self._includes(definition["flexibleVersions"])
        self.no_tags = bytes(self._is_flexible)
        self._structs: dict[str, list[Message]] = {}
        for each in (definition, *definition.get("commonStructs", [])):
            self._define(each["name"], each["fields"])

    def write(self, kind: str, value: Any) -> bytes:
        if kind in FORMATS:
            return struct.pack(f">{FORMATS[kind]}", value)
        if (fields := self._structs.get(kind)) is not None:
            assert value.keys() <= {field["name"] for field in fields}, (kind, value)
            parts = (self.write(field["type"], value.get(field["name"], _default(field))) for field in fields)
            return b"".join(parts) + self.no_tags
        items = value.encode() if isinstance(value, str) else value
        count = -1 if items is None else len(items)
        length = _varint(count + 1) if self._is_flexible else self.write(_length_type(kind), count)
        if kind.startswith("[]"):
            return length + b"".join(self.write(kind[2:], item) for item in items or [])
        return length + bytes(items or b"")

    def read(self, kind: str, stream: io.BytesIO) -> Any:
        if kind in FORMATS:
            return struct.unpack(f">{FORMATS[kind]}", stream.read(struct.calcsize(FORMATS[kind])))[0]
        if kind in self._structs:
            message = {field["name"]: self._read_field(field, stream) for field in self._structs[kind]}
            for _ in range(_read_varint(stream) if self._is_flexible else 0):
                _read_varint(stream)
                stream.read(_read_varint(stream))
            return message
        count = max(0, _read_varint(stream) - 1 if self._is_flexible else self.read(_length_type(kind), stream))
        if kind.startswith("[]"):
            return [self.read(kind[2:], stream) for _ in range(count)]
        return stream.read(count).decode() if kind == "string" else stream.read(count)

    def _read_field(self, field: Message, stream: io.BytesIO) -> Any:
        is_null = field["type"] in self._structs and "nullableVersions" in field and self.read("int8", stream) < 0
        return None if is_null else self.read(field["type"], stream)

    def _define(self, name: str, fields: list[Message]) -> None:
        self._structs[name] = [field for field in fields if "tag" not in field and self._includes(field["versions"])]
        for field in fields:
            if "fields" in field:
                self._define(field["type"].removeprefix("[]"), field["fields"])

    def _includes(self, versions: str) -> bool:
        bounds = versions.replace("+", f"-{self._version}").split("-")
        return versions != "none" and int(bounds[0]) <= self._version <= int(bounds[-1])


codec = cache(Codec)


def values(message: Any, suffix: str) -> list[Any]:
    """Returns the fields whose name has the suffix, at any depth."""
    if isinstance(message, dict):
        return [value for name, value in message.items() if name.endswith(suffix)] + values(list(message.values()), suffix)
    return [value for item in message for value in values(item, suffix)] if isinstance(message, list) else []


@cache
def _jar() -> zipfile.ZipFile:
    return zipfile.ZipFile(next((INSTALLED / "java-applications").glob("kafka-clients-*.jar")))


def _default(field: Message) -> object:
    text = str(field.get("default", "")).lower()
    if field["type"] == "bool":
        return text == "true"
    if field["type"] in FORMATS and field["type"] != "uuid":
        return int(text or "0", 0)
    return None if text == "null" else b""


def _length_type(kind: str) -> str:
    return "int16" if kind == "string" else "int32"


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _read_varint(stream: io.BytesIO) -> int:
    byte = stream.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(stream) << 7
