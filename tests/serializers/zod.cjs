// Prints cases for generated.py: the versions of zod schemas, and the values that zod accepts and refuses.
const { z } = require("zod");

const texts = [
  ...["", "a", "a@example.com", ".a@example.com", "a..b@example.com", "example.com", "-a.com", "P1W", "P1DT2H", "P", "PT"],
  ...["2024-02-29", "2023-02-29", "2024-02-29T13:45:00Z", "13:45:00", "10.0.0.1", "::1", "10.0.0.0/8", "YQ==", "+14155550100"],
  ...["123e4567-e89b-42d3-a456-426614174000", "01ARZ3NDEKTSV4RRFFQ69G5FAV", "Passw0rd", "password", "😀"],
];
const strings = {
  ...Object.fromEntries(["email", "hostname", "uuid", "ulid", "ipv4", "cidrv4", "base64", "e164", "emoji"].map((name) => [name, z[name]()])),
  ...Object.fromEntries(["date", "time", "datetime", "duration"].map((name) => [name, z.iso[name]()])),
  password: z.string().regex(/^(?=.*[A-Z])(?=.*\d)(?!.*\s).{8,}(?<!\.)$/),
};
const event = (more) =>
  z.discriminatedUnion("kind", [
    z.object({ kind: z.literal("a"), email: z.email(), pair: z.tuple([z.int(), z.string()]).nullable(), ...more }),
    z.object({ kind: z.literal("b"), counts: z.record(z.string().regex(/^(?!_)/), z.number()) }),
  ]);
const events = [
  { kind: "a", email: "a@example.com", pair: [1, ""] },
  { kind: "a", email: "a", pair: null },
  { kind: "b", counts: { a: 1 } },
  { kind: "b", counts: { _a: 1 } },
];

function describe(name, versions, values, options) {
  const select = (success) => values.filter((value) => versions.at(-1).safeParse(value).success === success);
  return { name, versions: versions.map((schema) => z.toJSONSchema(schema, options)), valid: select(true), invalid: select(false) };
}

const evolved = [event({}), event({ note: z.string().optional() })];
console.log(
  JSON.stringify([
    ...Object.entries(strings).map(([name, schema]) => describe(name, [schema], texts)),
    describe("union", evolved, events),
    describe("union-draft-7", evolved, events, { target: "draft-7" }),
  ]),
);
