/** Tests the commands that store imported readings, and that a retention rule change cannot remove such readings. */

import { expect, it } from "vitest";
import { importedTopicOf } from "../../../src/base/topic-names/imported-topic.ts";
import { isTopicFilter } from "../../../src/base/topic-names/topic-name.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { BASE_FORMAT_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command, ImportCommand } from "../../../src/state-machine/command.ts";
import { IMPORT_RULE } from "../../../src/state-machine/retention/import-budget.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";

const IMPORT: ImportCommand = {
  kind: "import",
  topic: "t",
  autoCreate: true,
  after: 0,
  messages: [
    {
      payload: Buffer.from("7"),
      contentType: "",
      qos: 1,
      retain: false,
      expiresAtMs: 0,
      properties: new Uint8Array(0),
    },
  ],
};
const ERASE: Command = { kind: "erase-letters", prefix: "t" };

function driverAt(clusterVersion: number): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion });
  return driver;
}

it.each([
  [IMPORT, "90010174010001010137"],
  [ERASE, "90020174"],
])("an import or erase command matches the expected bytes (case %#)", (command, hex) => {
  const bytes = Buffer.from(encodeEnvelope(envelopeOf(command)));
  expect([bytes[0], bytes.toString("hex").slice(-hex.length)]).toEqual([BASE_FORMAT_VERSION, hex]);
  expect(decodeEnvelope(bytes).commands).toEqual([command]);
});

it("imported readings are stored under a topic name that is not a valid filter", () => {
  expect(isTopicFilter(importedTopicOf("#"))).toBe(false);
});

it("an import is rejected if the topic's imported readings changed after the import checked them for duplicates", () => {
  const driver = driverAt(9);
  expect(driver.result({ ...IMPORT, autoCreate: false })).toMatchObject({ code: "topic_not_found" });
  expect(driver.result(IMPORT).kind).toBe("published");
  driver.checkpoint();
  driver.restart();
  expect(driver.result(IMPORT)).toMatchObject({ code: "precondition_failed" });
  expect(driver.result({ ...IMPORT, after: 1 }).kind).toBe("published");
  driver.apply({ kind: "delete-topic", topic: "t" });
  expect(driver.result({ ...IMPORT, after: 2 })).toMatchObject({ code: "precondition_failed" });
  expect(driver.machine.topics.size).toBe(0);
});

it("a topic without live messages is kept for as long as it has imported readings", () => {
  const driver = driverAt(9);
  const end: Command = { kind: "end-topics", topics: [{ id: 1, newestPosition: 1 }] };
  const remove: Command = { kind: "delete-topic", topic: importedTopicOf("t") };
  driver.apply(publishOf("t", "1"), IMPORT, end);
  expect(driver.machine.topics.byName("t")).toBeDefined();
  driver.apply(remove, end, IMPORT, remove);
  expect(driver.machine.topics.size).toBe(0);
  expect(driver.machine.pastThrough(["t"])).toBe(1);
});

it("a change to the import retention rule is rejected if it could remove imported readings", () => {
  const driver = driverAt(9);
  driver.apply(IMPORT);
  const refusal = { code: "invalid_request", detail: expect.stringContaining("jangada import rm") };
  for (const change of [{ ageMs: 1 }, { last: 1 }, { whenFull: "drop" } as const])
    expect(driver.result({ kind: "set-retention", rule: { ...IMPORT_RULE, ...change } })).toMatchObject(
      refusal,
    );
  const removal: Command = { kind: "remove-retention", filter: IMPORT_RULE.filter };
  expect(driver.result(removal)).toMatchObject(refusal);
  driver.apply({ kind: "delete-topic", topic: "t" });
  expect(driver.result(removal).kind).toBe("done");
});
