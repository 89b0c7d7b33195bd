// Support for `JSON.stringify`, which throws for a bigint. A bigint becomes a decimal string, because a number could
// lose precision.

/** Not enumerable, so that the object is still deeply equal to a literal. */
const TO_JSON: PropertyDescriptor = {
  configurable: true,
  writable: true,
  value(this: object) {
    return toJson(this);
  },
};

/** Adds `toJSON` to a plain object or a Map. */
export function withJson<T extends object>(value: T): T {
  return Object.defineProperty(value, "toJSON", TO_JSON);
}

export function toJson(value: object): Record<string, unknown> {
  const entries = value instanceof Map ? [...(value as Map<number, unknown>)] : Object.entries(value);
  return Object.fromEntries(entries.map(([key, field]) => [key, typeof field === "bigint" ? String(field) : field]));
}

/** Converts the addon's offsets by partition. */
export function offsetsOf(offsets: Record<number, bigint>): Map<number, bigint> {
  return withJson(new Map(Object.entries(offsets).map(([partition, offset]) => [Number(partition), offset])));
}
