"""Compares logical types and framings with fastavro and Confluent's serializers. `scripts/soak once confluent` runs it.

Usage: values.py FLOTILLA KAFKA_ADDRESS URL, with FLOTILLA_ENDPOINTS set and `flotilla_client` on the path.
"""

import io
import json
import re
import subprocess
import sys
import time
import uuid
from datetime import UTC, date, datetime, timedelta
from datetime import time as time_of_day
from decimal import Decimal, getcontext
from pathlib import Path
from random import Random, randrange
from typing import Any

import fastavro
import flotilla_client
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory  # type: ignore[import-untyped,unused-ignore]

MANUAL = Path(__file__).resolve().parents[2] / "docs/using/schemas.md"
FLOTILLA, KAFKA, URL = sys.argv[1:]
REGISTRY = SchemaRegistryClient({"url": URL})
SEED = randrange(1 << 32)
SAMPLES = 200
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
SHOP = "syntax = 'proto3'; message Address { string city = 1; } message Customer { string name = 1; int32 age = 2; }"


def flotilla(line: str, stdin: str = "") -> str:
    command = [FLOTILLA, *line.split()]
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, encoding="utf-8", check=True, timeout=120).stdout


def create(topic: str, kind: str, definition: str, flags: str = "") -> int:
    """Creates a topic with its own subject, and returns the schema ID."""
    registered = flotilla(f"schema register {topic}-value /dev/stdin --format {kind} -o json", definition)
    flotilla(f"topic create {topic} -p 1 --schema-subject {topic}-value {flags}")
    return int(json.loads(registered)["schema_id"])


def consume(topic: str, flags: str = "") -> list[Any]:
    lines = flotilla(f"consume {topic} --until-end {flags}").splitlines()
    return [json.loads(line, parse_float=Decimal) for line in lines]


def context(topic: str, headers: Any = None) -> Any:
    return SerializationContext(topic, MessageField.VALUE, headers)


def kafka_write(topic: str, values: list[bytes], headers: Any = None) -> list[Any]:
    """Returns the errors."""
    errors = []
    producer = Producer({"bootstrap.servers": KAFKA})
    for value in values:
        producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    return [error for error in errors if error]


def kafka_read(topic: str, count: int, deserializer: Any) -> list[Any]:
    consumer = Consumer({"bootstrap.servers": KAFKA, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = consumer.consume(count, 60)
    consumer.close()
    return [deserializer(message.value(), context(topic, message.headers())) for message in messages]


def native_read(topic: str, count: int, deserializer: Any) -> list[Any]:
    """Reads with the function that the manual gives to users of the Python package."""
    recipe: dict[str, Any] = {}
    exec(re.findall(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0], recipe)  # noqa: S102
    records: list[Any] = []
    deadline = time.monotonic() + 60
    with flotilla_client.connect() as client, client.consumer(topic, group=topic, auto_commit=False) as consumer:
        while len(records) < count and time.monotonic() < deadline:
            records += consumer.poll(1)
    return [recipe["decode"](deserializer, record, isinstance(deserializer, ProtobufDeserializer)) for record in records]


def native_write(topic: str, value: bytes, schema_id: int) -> str:
    """Returns the error, or an empty string."""
    try:
        with flotilla_client.connect() as client:
            client.producer(schema_id=schema_id).send(topic, value).result()
    except flotilla_client.FlotillaError as error:
        return str(error)
    return ""


def avro_bytes(schema: Any, value: Any) -> bytes:
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return out.getvalue()


def samples(random: Random) -> dict[str, tuple[Any, Any, Any]]:
    """For each field: its type, a value for fastavro, and the same value as `consume --iso-times` prints it.

    fastavro lacks big-decimal, uuid on fixed and nanoseconds, so it gets their underlying values.
    """

    def kind(underlying: str, logical: str, **attributes: Any) -> Any:
        return {"type": underlying, "logicalType": logical, **attributes}

    def decimal(precision: int, scale: int) -> Decimal:
        limit = 10 ** random.randint(1, precision)
        return Decimal(random.randrange(1 - limit, limit)).scaleb(-scale)

    price, wide, fixed = decimal(10, 2), decimal(70, 20), decimal(38, 9)
    unscaled, scale = int(decimal(60, 0)), random.randint(-50, 50)
    big = avro_bytes("bytes", unscaled.to_bytes((unscaled if unscaled >= 0 else ~unscaled).bit_length() // 8 + 1, signed=True))
    identifier = uuid.UUID(int=random.getrandbits(128))
    day = date.fromordinal(random.randint(1, date.max.toordinal()))
    micros = random.randrange(-(9 * 10**15), 9 * 10**15)
    fine = EPOCH + timedelta(microseconds=micros)
    coarse = fine.replace(microsecond=fine.microsecond // 1000 * 1000)
    local_fine, local_coarse = fine.replace(tzinfo=None), coarse.replace(tzinfo=None)
    in_micros, in_millis = local_fine.isoformat(timespec="microseconds"), local_coarse.isoformat(timespec="milliseconds")
    clock: time_of_day = coarse.time()
    span = {"months": 0, "days": random.randrange(28), "milliseconds": random.randrange(86_400_000)}
    money = kind("bytes", "decimal", precision=10, scale=2)
    optional = random.choice([None, price])
    return {
        "price": (money, price, price),
        "wide": (kind("bytes", "decimal", precision=70, scale=20), wide, wide),
        "fixed": (kind("fixed", "decimal", name="Fixed", size=16, precision=38, scale=9), fixed, fixed),
        "big": (kind("bytes", "big-decimal"), big + avro_bytes("int", scale), Decimal(unscaled).scaleb(-scale)),
        "id": (kind("string", "uuid"), identifier, str(identifier)),
        "fixed_id": (kind("fixed", "uuid", name="Id", size=16), identifier.bytes, str(identifier)),
        "day": (kind("int", "date"), day, day.isoformat()),
        "time_ms": (kind("int", "time-millis"), clock, in_millis[11:]),
        "time_us": (kind("long", "time-micros"), fine.time(), in_micros[11:]),
        "instant_ms": (kind("long", "timestamp-millis"), coarse, f"{in_millis}Z"),
        "instant_us": (kind("long", "timestamp-micros"), fine, f"{in_micros}Z"),
        "instant_ns": (kind("long", "timestamp-nanos"), micros * 1000 + 7, f"{in_micros}007Z"),
        "local_ms": (kind("long", "local-timestamp-millis"), local_coarse, in_millis),
        "local_us": (kind("long", "local-timestamp-micros"), local_fine, in_micros),
        "local_ns": (kind("long", "local-timestamp-nanos"), micros * 1000 + 7, f"{in_micros}007"),
        "span": (
            kind("fixed", "duration", name="Span", size=12),
            timedelta(days=span["days"], milliseconds=span["milliseconds"]),
            span,
        ),
        "optional": (["null", money], optional, optional),
        "prices": ({"type": "array", "items": money}, [price, -price], [price, -price]),
        "days": ({"type": "map", "values": kind("int", "date")}, {"a": day}, {"a": day.isoformat()}),
    }


def logical_types() -> None:
    print(f"seed: {SEED}")
    getcontext().prec = 100
    random = Random(SEED)
    rows = [samples(random) for _ in range(SAMPLES)]
    fields = [{"name": name, "type": sample[0]} for name, sample in rows[0].items()]
    schema = json.dumps({"type": "record", "name": "Logical", "fields": fields})
    values, printed = ([{name: sample[column] for name, sample in row.items()} for row in rows] for column in (1, 2))
    create("logical", "avro", schema)

    serializer = AvroSerializer(REGISTRY, schema, conf={"auto.register.schemas": False, "use.latest.version": True})
    assert kafka_write("logical", [serializer(value, context("logical")) for value in values]) == []
    assert consume("logical", "--iso-times") == printed

    # The default output has decimals as numbers and times as integers. The second input has both as strings.
    flotilla("produce logical", flotilla("consume logical --until-end"))
    flotilla("produce logical", "".join(f"{json.dumps(row, default=str)}\n" for row in printed))
    assert kafka_read("logical", 3 * SAMPLES, AvroDeserializer(REGISTRY)) == 3 * values

    valid = serializer(values[0] | {"price": Decimal(0)}, context("logical"))
    too_precise = valid[:5] + avro_bytes("bytes", b"12.50") + valid[7:]
    assert [error.name() for error in kafka_write("logical", [too_precise])] == ["INVALID_RECORD"]


def shop_messages() -> tuple[Any, Any]:
    file = descriptor_pb2.FileDescriptorProto(name="shop.proto", syntax="proto3")
    field = descriptor_pb2.FieldDescriptorProto
    file.message_type.add(name="Address").field.add(name="city", number=1, type=field.TYPE_STRING)
    customer = file.message_type.add(name="Customer")
    customer.field.add(name="name", number=1, type=field.TYPE_STRING)
    customer.field.add(name="age", number=2, type=field.TYPE_INT32)
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    address, customer = (message_factory.GetMessageClass(pool.FindMessageTypeByName(name)) for name in ("Address", "Customer"))
    return address, customer


def framings() -> None:
    """Every producer writes to a topic of every framing. What the topic accepts, every consumer must be able to read."""
    address, customer = shop_messages()
    avro = json.dumps({"type": "record", "name": "Point", "fields": [{"name": "x", "type": "long"}]})
    point = json.dumps({"title": "Point", "type": "object", "properties": {"x": {"type": "integer"}}})
    latest = {"auto.register.schemas": False, "use.latest.version": True}
    # AvroDeserializer refuses a value of fewer than 6 bytes without a prefix. `short_values` covers those.
    far = {"x": 1 << 40}
    formats: list[tuple[str, str, str, Any, Any, Any, Any]] = [
        ("avro", avro, "", far, far, AvroSerializer(REGISTRY, avro, conf=latest), AvroDeserializer(REGISTRY)),
        (
            "json-schema",
            point,
            "",
            {"x": 1},
            {"x": 1},
            JSONSerializer(point, REGISTRY, conf=latest),
            JSONDeserializer(None, schema_registry_client=REGISTRY),
        ),
    ]
    for message, value in [(address, {"city": "Oslo"}), (customer, {"name": "Acme"})]:
        serdes = ProtobufSerializer(message, REGISTRY, latest), ProtobufDeserializer(message, {}, REGISTRY)
        formats.append(("protobuf", SHOP, message.DESCRIPTOR.name, value, message(**value), *serdes))

    for kind, definition, name, value, message, serializer, deserializer in formats:
        for framing in ("any", "prefix", "batch"):
            topic = f"{kind}{name}-{framing}"
            schema_id = create(topic, kind, definition, f"--schema-framing {framing}" + (name and f" --schema-message {name}"))
            prefixed = serializer(message, context(topic))
            length = {"": 5, "Address": 6, "Customer": 7}[name]
            prefix, bare = prefixed[:length], prefixed[length:]
            flotilla(f"produce {topic}", json.dumps(value))
            accepted = [
                not kafka_write(topic, [prefixed]),
                not kafka_write(topic, [bare], {"__value_schema_id": prefix}),
                not native_write(topic, bare, schema_id),
            ]
            assert accepted == [framing != "batch", framing != "prefix", framing != "prefix" and name != "Customer"], topic
            count = 1 + sum(accepted)
            assert kafka_read(topic, count, deserializer) == count * [message], topic
            assert native_read(topic, count, deserializer) == count * [message], topic
            assert consume(topic) == count * [value], topic

    schema_id = create("undeclared", "protobuf", SHOP)
    error = native_write("undeclared", customer(name="Acme", age=7).SerializeToString(), schema_id)
    assert "the value has the fields of Customer" in error, error


def short_values() -> None:
    """The manual's two ways to read a short Avro value work."""
    schema = json.dumps({"type": "record", "name": "Short", "fields": [{"name": "x", "type": "int"}]})
    for framing, read in [("prefix", kafka_read), ("any", native_read)]:
        create(f"short-{framing}", "avro", schema, f"--schema-framing {framing}")
        flotilla(f"produce short-{framing}", '{"x":1}')
        assert read(f"short-{framing}", 1, AvroDeserializer(REGISTRY)) == [{"x": 1}]


if __name__ == "__main__":
    for test in (logical_types, framings, short_values):
        test()
        print(f"{test.__name__}: passed")
