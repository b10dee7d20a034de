/** Tests the stored format of consumers' commands and records, which later builds must still read. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { BASE_FORMAT_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { ACK_OUTCOMES, type Command, SEEK_LATEST } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { answer, LETTER, put, started } from "./script.ts";

const golden = readGolden("consumers-v6.txt");
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");

const COMMANDS: Command[] = [
  put(
    new Machine(),
    "crm",
    { user: "ann", order: "topic", destination: "{}" },
    { seek: SEEK_LATEST, isPaused: true },
  ),
  { kind: "delete-consumer", consumer: 1 },
  { kind: "pull", consumer: 1, pull: 2, max: 100, waitMs: 30_000 },
  {
    kind: "ack",
    consumer: 1,
    acks: [
      ...ACK_OUTCOMES.slice(0, ACK_OUTCOMES.indexOf("failed")).map((outcome) =>
        answer({ number: 300, lease: 2 }, outcome),
      ),
      answer({ number: 1, lease: 1 }, "retry", { afterMs: 0, reason: "später" }),
    ],
  },
  {
    kind: "fill",
    consumer: 1,
    revision: 2,
    isRedrive: true,
    after: 3,
    through: 9,
    trimmedThrough: 0,
    jobs: [{ position: 4, topicId: 5, lane: 6, bytes: 7 }],
  },
  { kind: "bury", consumer: 1, job: 2, letter: { ...LETTER, properties: Buffer.of(1, 1) } },
  { kind: "claim-push", consumer: 1 },
  { kind: "report-push", consumer: 1, revision: 2, endpoint: "down", reason: "503" },
];

it.each(COMMANDS)("the $kind command matches the golden bytes", (command) => {
  const bytes = encodeEnvelope(envelopeOf(command));
  expect(hex(bytes)).toBe(hex(inCurrentFormat(golden.get(command.kind))));
  expect(decodeEnvelope(golden.get(command.kind)!).commands).toEqual([command]);
});

it("a consumer's record from cluster version 6 matches the golden bytes, and survives the upgrade to version 7", () => {
  const driver = started({}, 6);
  driver.apply(put(driver.machine, "c", { order: "topic" }));
  const consumer = driver.machine.consumers.byName("c")!.number;
  driver.apply(...["a", "b", "c", "c"].map((topic) => publish(`jobs/${topic}`)));
  driver.apply({ kind: "pull", consumer, pull: 1, max: 9, waitMs: 0 });
  const acks = [answer({ number: 1, lease: 1 }, "retry"), answer({ number: 2, lease: 1 }, "dead")];
  driver.apply({ kind: "ack", consumer, acks }, { kind: "pull", consumer, pull: 2, max: 9, waitMs: 500 });
  driver.checkpoint();
  const { key, value } = driver.records().find((record) => record.key.startsWith("c/"))!;
  expect(hex(value)).toBe(hex(golden.get(key)!));
  const others = driver.records().filter((record) => record.key !== key);
  for (let length = 0; length < value.length; length += 1) {
    expect(() => Machine.load([...others, { key, value: value.subarray(0, length) }])).toThrow(
      expect.objectContaining({ code: "store_corrupt" }),
    );
  }

  // The upgrade to cluster version 7 moves the consumer's jobs into separate records, and must keep their states.
  driver.restart();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 7 });
  driver.apply({ kind: "ack", consumer, acks: [answer({ number: 3, lease: 1 }, "done")] });
  const hash = driver.machine.stateHash();
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.stateHash()).toBe(hash);
  expect(driver.records().filter((record) => record.key.startsWith("j/"))).toHaveLength(1);
  const states = [1, 2, 3, 4].map((number) => driver.machine.consumers.byName("c")!.job(number)?.state);
  expect(states).toEqual(["resting", "dying", undefined, "leased"]);
});

const LETTER_SOURCE = { position: 4, topicId: 5, lane: 6, bytes: 7, after: 3 };

it.each<Command>([
  {
    kind: "ack",
    consumer: 1,
    acks: [answer({ number: 1, lease: 1 }, "failed", { afterMs: 5, reason: "404" })],
  },
  {
    kind: "fill",
    consumer: 1,
    revision: 2,
    isRedrive: false,
    after: 3,
    through: 9,
    trimmedThrough: 0,
    jobs: [],
    asOf: 8,
  },
  {
    kind: "fill-lanes",
    consumer: 1,
    revision: 2,
    hasLoss: true,
    lanes: [{ bookmark: 3, through: 9, jobs: [{ position: 4, topicId: 5, lane: 5, bytes: 7 }] }],
  },
  { kind: "steer-job", consumer: 1, action: "redrive", target: LETTER_SOURCE },
  { kind: "steer-job", consumer: 1, action: "discard", target: "letters" },
  { kind: "steer-job", consumer: 1, action: "discard", target: 7 },
])("a $kind command with version 7 fields is encoded and decoded", (command) => {
  const bytes = encodeEnvelope(envelopeOf(command));
  expect([bytes[0], decodeEnvelope(bytes).commands]).toEqual([BASE_FORMAT_VERSION, [command]]);
});
