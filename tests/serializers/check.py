"""Tests Confluent's Python and JavaScript clients against an empty cluster. `scripts/soak once confluent` runs it.

Usage: check.py FLOTILLA URL URL URL, with FLOTILLA_ENDPOINTS set. Writers and readers use different nodes.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory  # type: ignore[import-untyped,unused-ignore]

HERE = Path(__file__).resolve().parent
FLOTILLA, *URLS = sys.argv[1:]
# A serializer registers its schema, looks it up, or uses the latest version.
MODES = [{}, {"auto.register.schemas": False}, {"auto.register.schemas": False, "use.latest.version": True}]
VALUE = {"customer": {"name": "Zoë"}}
IMPORTS = [
    "google/protobuf/descriptor",
    "google/protobuf/timestamp",
    "google/type/date",
    "google/type/money",
    "confluent/meta",
    "confluent/type/decimal",
]


def run(*command: str, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, encoding="utf-8", check=True, timeout=120).stdout


def client(node: int) -> Any:
    """Returns a client with an empty cache."""
    return SchemaRegistryClient({"url": URLS[node]})


def round_trip(name: str, value: Any, message: Any, serializer: Callable[[Any, Any], Any], decode: Any, **case: Any) -> None:
    """Encodes a value in both languages, and decodes it with both and with the CLI."""
    topic = name.lower()
    context = SerializationContext(topic, MessageField.VALUE)
    shared = client(0)
    encoded = [serializer(shared, mode)(message, context) for mode in MODES]
    encoded += [serializer(client(node), mode)(message, context) for node, mode in enumerate(MODES)]
    case |= {"urls": URLS[1:], "topic": f"{topic}-js", "format": name, "value": value, "encoded": encoded[0].hex()}
    encoded.append(bytes.fromhex(run("node", str(HERE / "client.cjs"), stdin=json.dumps({"descriptors": ""} | case))))
    assert len({data[:5] for data in encoded}) == 1, "all serializers get the same id"
    assert all(decode(data, context) == message for data in encoded)

    run(FLOTILLA, "topic", "create", topic, "--schema-subject", f"{topic}-value")
    produce = [FLOTILLA, "produce", topic, "-f", r"%v{hex}\n"]
    run(*produce, stdin="".join(f"{data.hex()}\n" for data in encoded))
    truncated = subprocess.run(produce, input=f"{encoded[0][:-1].hex()}\n", capture_output=True, text=True, check=False)
    assert truncated.returncode == 1, truncated
    lines = run(FLOTILLA, "consume", topic, "--until-end", "--output", "jsonl").splitlines()
    assert [json.loads(line)["decoded"] for line in lines] == [value] * len(encoded), lines


def with_reference(kind: str, root: Any, name: str, referenced: Any) -> Any:
    client(1).register_schema(name, Schema(json.dumps(referenced), kind))
    return Schema(json.dumps(root), kind, [SchemaReference(name, name, 1)])


def avro() -> None:
    customer = {"type": "record", "name": "shop.Customer", "fields": [{"name": "name", "type": "string"}]}
    order = {"type": "record", "name": "shop.Order", "fields": [{"name": "customer", "type": "shop.Customer"}]}
    schema = with_reference("AVRO", order, "shop.Customer", customer)
    decode = AvroDeserializer(client(2))
    round_trip("Avro", VALUE, VALUE, lambda to, mode: AvroSerializer(to, schema, conf=mode), decode, schema=schema.to_dict())


def json_schema() -> None:
    customer = {"type": "object", "properties": {"name": {"type": "string"}}}
    order = {"title": "Order", "type": "object", "properties": {"customer": {"$ref": "customer.json"}}}
    schema = with_reference("JSON", order, "customer.json", customer)
    decode = JSONDeserializer(None, schema_registry_client=client(2))
    round_trip("Json", VALUE, VALUE, lambda to, mode: JSONSerializer(schema, to, conf=mode), decode, schema=schema.to_dict())


def compile_files() -> bytes:
    """Compiles the files in shop/ against the client's own copies of their imports."""
    imports = descriptor_pb2.FileDescriptorSet()
    for name in IMPORTS:
        descriptor_pool.Default().FindFileByName(f"{name}.proto").CopyToProto(imports.file.add())
    with tempfile.TemporaryDirectory() as directory:
        source, target = Path(directory, "in"), Path(directory, "out")
        source.write_bytes(imports.SerializeToString())
        options = [f"-I{HERE}", f"--descriptor_set_in={source}", f"-o{target}", "--include_imports"]
        run(sys.executable, "-m", "grpc_tools.protoc", *options, "shop/order.proto", "shop/price.proto")
        return target.read_bytes()


def protobuf() -> None:
    files, pool = compile_files(), descriptor_pool.Default()
    for file in descriptor_pb2.FileDescriptorSet.FromString(files).file:
        if file.package == "shop":
            pool.Add(file)
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
    value = {
        "customer": {"name": "Zoë", "since": {"year": 2020}},
        "total": {"nanos": 5},
        "paid": "2020-01-02T03:04:05Z",
        "rate": "AQ==",
        "items": {"tea": 2},
        "note": "",
    }
    message, decode = json_format.ParseDict(value, order()), ProtobufDeserializer(order, {}, client(2))
    round_trip(
        "Protobuf", value, message, lambda to, mode: ProtobufSerializer(order, to, mode), decode, descriptors=files.hex()
    )
    reference = "shop/customer.proto=shop/customer.proto@1"
    run(FLOTILLA, "schema", "register", "protobuf-value", str(HERE / "shop/order.proto"), "--reference", reference)
    assert client(1).get_versions("protobuf-value") == [1], "text and descriptor are one version"

    price = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Price"))
    context = SerializationContext("prices", MessageField.VALUE)
    data = ProtobufSerializer(price, client(0))(price(amount={"scale": 2}), context)
    assert ProtobufDeserializer(price, {}, client(1))(data, context).amount.scale == 2

    context = SerializationContext("known-types", MessageField.VALUE)
    assert decode(ProtobufSerializer(order, client(0), {"skip.known.types": False})(message, context), context) == message


def error_code(call: Any, *arguments: Any) -> int:
    try:
        call(*arguments)
    except SchemaRegistryError as error:
        return int(error.error_code)
    return 0


def administration() -> None:
    """Each node makes changes, whether or not it leads the controller, and the next node sees them at once."""
    number, text = Schema('"int"', "AVRO"), Schema('"string"', "AVRO")
    for node in range(len(URLS)):
        writer, reader, subject = client(node), client(node - 1), f"admin/{node}"
        assert reader.get_schema(writer.register_schema(subject, number)).schema_str == number.schema_str
        assert not reader.test_compatibility(subject, text)
        assert error_code(writer.register_schema, subject, text) == 409
        assert error_code(writer.register_schema, subject, Schema("{", "AVRO")) == 42201
        writer.set_compatibility(subject, "none")
        assert reader.get_compatibility(subject) == "NONE"
        writer.update_mode(subject, "READONLY")
        assert error_code(reader.register_schema, subject, text) == 42205
        writer.delete_mode(subject)
        assert error_code(writer.delete_subject, subject, True) == 40405
        assert writer.delete_subject(subject) == [1]
        assert error_code(reader.get_version, subject, 1) == 40401
        assert subject in reader.get_subjects(deleted_only=True)


if __name__ == "__main__":
    for test in (avro, json_schema, protobuf, administration):
        test()
        print(f"{test.__name__}: passed")
