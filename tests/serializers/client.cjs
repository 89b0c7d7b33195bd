// Reads a case from check.py, decodes Python's value with Confluent's JavaScript client, and prints its own encoding.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { createFileRegistry, fromBinary, fromJson, toJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const confluent = require("@confluentinc/schemaregistry");

async function main({ urls, topic, format, schema, value, encoded, descriptors }) {
  const [writer, reader] = urls.map((url) => new confluent.SchemaRegistryClient({ baseURLs: [url] }));
  const isProtobuf = format === "Protobuf";
  const config = isProtobuf ? { autoRegisterSchemas: true } : { useLatestVersion: true, validate: true };
  const serializer = new confluent[`${format}Serializer`](writer, confluent.SerdeType.VALUE, config);
  const deserializer = new confluent[`${format}Deserializer`](reader, confluent.SerdeType.VALUE, {});
  const files = fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, "hex"));
  const order = createFileRegistry(files).getMessage("shop.Order");
  if (isProtobuf) {
    serializer.registry.add(order);
  } else {
    await writer.register(`${topic}-value`, schema);
  }
  const own = await serializer.serialize(topic, isProtobuf ? fromJson(order, value) : value);
  for (const bytes of [own, Buffer.from(encoded, "hex")]) {
    const decoded = await deserializer.deserialize(topic, bytes);
    assert.deepEqual(isProtobuf ? toJson(order, decoded) : JSON.parse(JSON.stringify(decoded)), value);
  }
  assert.deepEqual(await reader.getAllVersions(`${topic}-value`), [1]);
  console.log(own.toString("hex"));
}

main(JSON.parse(fs.readFileSync(0, "utf8")));
