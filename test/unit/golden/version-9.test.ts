/** Tests the stored formats of cluster version 9, which every later build must read. */

import { describe, expect, it } from "vitest";
import { ByteWriter } from "../../../src/base/codec/byte-writer.ts";
import { PRESETS } from "../../../src/base/texts/notification-presets.ts";
import { importedTopicOf } from "../../../src/base/topic-names/imported-topic.ts";
import { ANY_SUFFIX } from "../../../src/base/topic-names/topic-name.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { readDestination, type WebhookDestination } from "../../../src/protocols/webhook/destination.ts";
import { NAMES } from "../../../src/replica/directory/data-directory.ts";
import { writeStored } from "../../../src/state-machine/alarms/alarm-records.ts";
import type { Command, ImportCommand } from "../../../src/state-machine/command.ts";
import { decodeDelay } from "../../../src/state-machine/delays/delay-records.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { timeProperties, timePropertyIn } from "../../../src/state-machine/message-properties.ts";
import { decodeMeta, recordKey } from "../../../src/state-machine/records/records.ts";
import { IMPORT_RULE } from "../../../src/state-machine/retention/import-budget.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "./compare.ts";
import { readGolden } from "./read-golden.ts";

const START_MS = 1_790_000_000_000;
const MINUTE = 60_000;
const HOUR = 3_600_000;
const IS_MISSING = { filter: "e/+", where: [], when: "t is missing", until: "", forMs: HOUR };
const BUDGET = { filter: "$imported/#", ageMs: Number.POSITIVE_INFINITY, whenFull: "refuse" } as const;

function imported(json: string, timeMs: number): OutgoingMessage {
  const properties = Buffer.from(timeProperties(timeMs));
  return { payload: Buffer.from(json), contentType: "", qos: 1, retain: false, expiresAtMs: 0, properties };
}

describe("the command codec of version 9", () => {
  const golden = readGolden("envelopes-v9.txt");
  const messages = [imported('{"t":21.5}', 1_600_000_000_000), imported("7", 1_600_000_060_000)];

  it.each<[string, Command]>([
    ["after-crash", { kind: "genesis", streamTag: "p4y0", afterCrash: true }],
    ["is-missing", { kind: "set-alarm", name: "gone", settings: IS_MISSING }],
    ["import", { kind: "import", topic: "old/é", autoCreate: true, after: 300, messages }],
    ["import-budget", { kind: "set-retention", rule: { ...BUDGET, bytes: 5_000_000_000 } }],
  ])("reads and writes %s", (name, command) => {
    expect(decodeEnvelope(golden.get(name)!)).toEqual(envelopeOf(command));
    expect(Buffer.from(encodeEnvelope(envelopeOf(command)))).toEqual(inCurrentFormat(golden.get(name)));
  });

  it("reads the times of imported readings", () => {
    const command = decodeEnvelope(golden.get("import")!).commands[0] as ImportCommand;
    const times = command.messages.map(({ properties }) => timePropertyIn(properties));
    expect(times).toEqual(["1600000000000", "1600000060000"]);
  });
});

describe("loading the state records of version 9", () => {
  const golden = readGolden("state-v9.txt");
  const load = (): Machine => Machine.load([...golden].map(([key, value]) => ({ key, value })));
  const noGap = { gapMessages: 0, gapSinceMs: 0, isGapLong: false, hasPlaceholder: false };

  it("reads the internal topic that stores imported readings, and their disk quota", () => {
    const { topics, retention } = load();
    expect(topics.byName(importedTopicOf("old/é"))).toMatchObject({ nextOffset: 2, newestPosition: 2 });
    expect(retention.get(IMPORT_RULE.filter)).toEqual({ ...BUDGET, bytes: 2 ** 31 });
    expect(retention.uses()).toEqual([{ filter: "$imported/#", usedBytes: 183, addedBytes: 183 }]);
  });

  it("reads the event id tags from before and after a crash", () => {
    const { clusterVersion, streamTag, formerTags } = load();
    expect([clusterVersion, streamTag, formerTags]).toEqual([9, "p4y0", [{ tag: "k3x9", through: 2 }]]);
  });

  it("reads a list of 1,024 former event id tags", () => {
    const tags = Array.from({ length: 1_024 }, (_, at) => String(at).padStart(4, "0"));
    expect(decodeMeta(readGolden("former-tags-v9.txt").get("m")!)).toMatchObject({
      streamTag: "k3x9",
      formerTags: tags.map((tag, through) => ({ tag, through })),
      clusterVersion: 9,
    });
  });

  it("reads an alarm rule with `is missing`", () => {
    const { settings, criteria } = load().alarms.get("gone")!;
    expect([settings, criteria.detectsMissing]).toEqual([IS_MISSING, true]);
  });

  it.each([
    {
      rule: "hot",
      topic: "d/late",
      phase: "waiting",
      sinceMs: START_MS + 4.5 * MINUTE,
      value: "9",
      lateReadingMs: START_MS - HOUR + 1_000,
      order: {
        newestMs: START_MS + 59_000,
        hasTimestamps: true,
        lateSince: { deviceMs: START_MS - HOUR, storedMs: START_MS + 4 * MINUTE },
      },
      field: { ...noGap, score: 103 },
    },
    {
      rule: "hot",
      topic: "d/gap",
      phase: "normal",
      isUnreadable: true,
      lateReadingMs: null,
      order: { newestMs: START_MS + 55_000, hasTimestamps: false, lateSince: null },
      field: { ...noGap, score: 101, gapMessages: 3, gapSinceMs: START_MS + 2 * MINUTE, isGapLong: true },
    },
    {
      rule: "hot",
      topic: "d/null",
      phase: "normal",
      value: "null",
      field: { gapMessages: 1, gapSinceMs: START_MS + 3 * MINUTE, isGapLong: false, hasPlaceholder: true },
    },
    {
      rule: "gone",
      topic: "e/1",
      phase: "waiting",
      sinceMs: START_MS + 2 * MINUTE,
      lateReadingMs: null,
      order: null,
      field: { ...noGap, score: 100 },
    },
  ])("reads and writes the alarm state of the topic $topic", ({ rule, ...expected }) => {
    const watch = load().alarms.get(rule)!.watches.get(expected.topic)!;
    expect(watch).toMatchObject(expected);
    const writer = new ByteWriter(64);
    writeStored(writer, watch);
    expect(writer.take()).toEqual(golden.get(recordKey("w", watch.number)));
  });

  it("reads the date of a schedule's last occurrence", () => {
    expect(decodeDelay(readGolden("corrections-v9.txt").get("schedule")!)).toMatchObject({
      dueMs: START_MS + HOUR,
      topic: "t",
      key: "job",
      schedule: { startMs: 0, cron: "0 * * * *", zone: "UTC" },
      hasOccurred: true,
      lastDateMs: START_MS,
    });
  });
});

it.each<Pick<WebhookDestination, "preset" | "url" | "chat">>([
  { preset: "ntfy", url: "https://ntfy.sh/golden" },
  { preset: "slack", url: "https://hooks.slack.com/services/T000/B000/TOKEN" },
  { preset: "discord", url: "https://discord.com/api/v10/webhooks/123/TOKEN?wait=true" },
  { preset: "telegram", url: "https://api.telegram.org/bot123:TOKEN/sendMessage", chat: "-100123" },
])("a stored webhook destination with the preset $preset is still readable", (expected) => {
  const stored = readDestination(readGolden("presets-v9.txt").get(expected.preset!)!.toString());
  expect(stored).toEqual({ ...expected, body: "record", secret: "whsec_Z29sZGVu" });
  expect(Object.keys(PRESETS)).toContain(stored.preset);
});

it("the stored list of topics to erase from disk still marks a name prefix with #", () => {
  expect(ANY_SUFFIX).toBe("#");
});

it('the data directory\'s marker file is still named "disputed"', () => {
  expect(NAMES.disputed).toBe("disputed");
});
