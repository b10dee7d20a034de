/** Tests the formats of schemas from cluster version 12, which every later build must read. */
import { expect, it } from "vitest";
import { OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Envelope } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { Driver, START_MS } from "../state-machine/driver.ts";
import { readGolden } from "./read-golden.ts";

const SET = [
  { filter: "a/+", text: '{"type":"number"}' },
  { filter: "b/#", text: "true" },
];
const REASON = "the payload must be number";
const INVALID = {
  ...publishOf("a/1", "x"),
  actor: { revision: 0, identity: OPEN_IDENTITY },
  violation: { topic: "a/1", reason: REASON, isDeadLettered: true, bridge: "north" },
};
const ENVELOPES: Record<string, Envelope> = {
  "change-schemas": envelopeOf({ kind: "change-schemas", set: SET, remove: ["c"] }),
  revision: { ...envelopeOf({ kind: "tick" }), schemaRevision: 300 },
  violation: { ...envelopeOf(INVALID), recordsPublishers: true, schemaRevision: 2 },
};

const golden = readGolden("schemas-v12.txt");
const records = [...golden].filter(([key]) => !(key in ENVELOPES)).map(([key, value]) => ({ key, value }));

function written() {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 12 });
  driver.apply({ kind: "change-schemas", set: SET, remove: [] });
  driver.applyEnvelope({ ...ENVELOPES["violation"]!, sequence: 1 });
  driver.checkpoint();
  return driver.records();
}

it.each(Object.entries(ENVELOPES))("the envelope %s is read, and written in format 12", (name, envelope) => {
  const bytes = golden.get(name)!;
  expect(bytes[0]).toBe(12);
  expect(decodeEnvelope(bytes)).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(bytes);
});

it("the state records are read", () => {
  const { schemas } = Machine.load(records);
  const lastRefusal = {
    atMs: START_MS,
    topic: "a/1",
    reason: REASON,
    user: "",
    clientId: "",
    bridge: "north",
  };
  expect(schemas.revision).toBe(2);
  expect(schemas.all()).toMatchObject([
    { ...SET[0], refused: 1, lastRefusal },
    { ...SET[1], refused: 0, lastRefusal: null },
  ]);
});

it("the records of schemas are written as before", () => {
  const ofSchemas = (all: ReturnType<typeof written>) =>
    all.filter(({ key }) => key.startsWith("z/")).map(({ key, value }) => [key, Buffer.from(value)]);
  expect(ofSchemas(written())).toEqual(ofSchemas(records));
});
