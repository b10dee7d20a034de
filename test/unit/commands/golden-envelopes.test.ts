/**
 * Compares encoded command envelopes with the bytes saved in golden files. Format version 1 is only read, from old
 * logs. Version 2 is written by default. Version 3 is written once no node runs the first release.
 */

import { describe, expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type {
  Envelope,
  SessionProgress,
  SubscriptionOptions,
  Will,
} from "../../../src/state-machine/command.ts";
import { change, EVERY_KIND, TOKEN } from "../access/changes.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { delayOf } from "../state-machine/delay-script.ts";
import { open, progress } from "../state-machine/session-script.ts";
import { codeOf, encodeEnvelope, envelopeOf, publishOf } from "./arbitrary-command.ts";

/** Each case has a line in both envelopes-v1.txt and envelopes-v2.txt. */
const SINCE_1: Record<string, Envelope> = {
  empty: envelopeOf(),
  "largest-numbers": {
    origin: "nó-17",
    incarnation: Number.MAX_SAFE_INTEGER,
    sequence: Number.MAX_SAFE_INTEGER,
    timeMs: Number.MAX_SAFE_INTEGER,
    commands: [publishOf("a", "", {}, { expiresAtMs: Number.MAX_SAFE_INTEGER })],
  },
  "publish-plain": envelopeOf(publishOf("sensors/a", "21.5")),
  "publish-no-create": envelopeOf(publishOf("sensors/a", "21.5", { autoCreate: false })),
  "publish-all-fields": envelopeOf(
    publishOf(
      "praça/1",
      "oi",
      { idempotency: { key: "key-1", digest: "00ff" } },
      { contentType: "text/plain", qos: 2, retain: true, expiresAtMs: 1_790_000_060_000 },
    ),
  ),
  "publish-several": envelopeOf({
    ...publishOf("a", ""),
    messages: [...publishOf("a", "one").messages, ...publishOf("a", "two", {}, { qos: 0 }).messages],
  }),
  "publish-same-topic": envelopeOf(
    publishOf("a", "1"),
    publishOf("a", "2"),
    publishOf("b", "3"),
    publishOf("a", "4"),
  ),
  create: envelopeOf({ kind: "create-topic", topic: "a", retention: {}, ifMissing: false }),
  "create-with-retention": envelopeOf({
    kind: "create-topic",
    topic: "a",
    retention: { ageMs: 86_400_000, bytes: 1_073_741_824 },
    ifMissing: true,
  }),
  "update-set": envelopeOf({ kind: "update-topic", topic: "a", retention: { ageMs: 1000, bytes: 127 } }),
  "update-default": envelopeOf({ kind: "update-topic", topic: "a", retention: { ageMs: null, bytes: null } }),
  "update-nothing": envelopeOf({ kind: "update-topic", topic: "a", retention: {} }),
  delete: envelopeOf({ kind: "delete-topic", topic: "a" }),
  genesis: envelopeOf({ kind: "genesis", streamTag: "k3x9" }),
};

const BYTES = Buffer.from("010126000161000162", "hex");
const SUBSCRIPTION: SubscriptionOptions = {
  filter: "sensors/+",
  share: "",
  qos: 0,
  noLocal: false,
  retainAsPublished: false,
  retainHandling: 0,
  subscriptionId: 0,
};
const WILL: Will = {
  topic: "gone/1",
  payload: Buffer.from("bye"),
  contentType: "",
  qos: 0,
  retain: false,
  properties: new Uint8Array(0),
  expirySeconds: 0,
  delaySeconds: 0,
};
const PROGRESS: SessionProgress = {
  session: 7,
  epoch: 300,
  source: 0,
  through: 0,
  sentThrough: 0,
  received: [],
  done: [],
};

/** Each case has a line in test/unit/golden/envelopes-v2.txt, after those above. */
const SINCE_2: Record<string, Envelope> = {
  "publish-properties": envelopeOf(publishOf("a", "x", {}, { properties: BYTES })),
  "publish-publisher": envelopeOf(publishOf("a", "x", { sessionNumber: 70 })),
  "publish-receipt": envelopeOf(
    publishOf("a", "x", { sessionNumber: 7, receipt: { epoch: 300, packetId: 65_535 } }, { qos: 2 }),
  ),
  "publish-everything": envelopeOf({
    ...publishOf("a", ""),
    idempotency: { key: "k", digest: "d" },
    sessionNumber: 1,
    receipt: { epoch: 1, packetId: 1 },
    messages: [
      ...publishOf("a", "1", {}, { contentType: "t", expiresAtMs: 9, properties: BYTES }).messages,
      ...publishOf("a", "2").messages,
    ],
  }),
  open: envelopeOf({
    kind: "open-session",
    clientId: "jó",
    cleanStart: false,
    expirySeconds: 4_294_967_295,
    will: null,
  }),
  "open-with-will": envelopeOf({
    kind: "open-session",
    clientId: "",
    cleanStart: true,
    expirySeconds: 0,
    will: {
      ...WILL,
      contentType: "text/plain",
      qos: 2,
      retain: true,
      properties: BYTES,
      expirySeconds: 60,
      delaySeconds: 5,
    },
  }),
  "open-with-plain-will": envelopeOf({
    kind: "open-session",
    clientId: "a",
    cleanStart: false,
    expirySeconds: 1,
    will: WILL,
  }),
  close: envelopeOf({
    kind: "close-session",
    session: 7,
    epoch: 300,
    withWill: false,
    expirySeconds: null,
    sentThrough: 0,
  }),
  "close-all-fields": envelopeOf({
    kind: "close-session",
    session: 7,
    epoch: 300,
    withWill: true,
    expirySeconds: 0,
    sentThrough: 1_000_000,
  }),
  displace: envelopeOf({ kind: "displace-session", clientId: "a", forget: false }),
  forget: envelopeOf({ kind: "displace-session", clientId: "a", forget: true }),
  subscribe: envelopeOf({
    kind: "subscribe",
    session: 7,
    epoch: 300,
    subscriptions: [
      SUBSCRIPTION,
      {
        filter: "#",
        share: "group",
        qos: 2,
        noLocal: true,
        retainAsPublished: true,
        retainHandling: 2,
        subscriptionId: 268_435_455,
      },
    ],
  }),
  unsubscribe: envelopeOf({
    kind: "unsubscribe",
    session: 7,
    epoch: 300,
    filters: [
      { filter: "sensors/+", share: "" },
      { filter: "#", share: "group" },
    ],
  }),
  release: envelopeOf({ kind: "release", session: 7, epoch: 300, packetId: 1 }),
  progress: envelopeOf({
    kind: "progress",
    entries: [
      PROGRESS,
      { ...PROGRESS, through: 1_000_000 },
      { ...PROGRESS, source: 9, sentThrough: 5, received: [4, 3], done: [2, 1_000_000] },
    ],
  }),
  "node-up": envelopeOf({ kind: "node-up", mqtt: "127.0.0.1:1883" }),
  "node-down": envelopeOf({ kind: "node-down", node: "nó-17", incarnation: 300 }),
  tick: envelopeOf({ kind: "tick" }),
};

const CASES = { ...SINCE_1, ...SINCE_2 };

/** Maintenance commands that the leader proposes. Each has a line in test/unit/golden/envelopes-v3.txt. */
const SINCE_3: Record<string, Envelope> = {
  adopt: envelopeOf({ kind: "adopt-behaviour", clusterVersion: 2 }),
  end: envelopeOf({
    kind: "end-topics",
    topics: [
      { id: 7, newestPosition: 1_000_000 },
      { id: 300, newestPosition: 1 },
    ],
  }),
  "end-beside-others": envelopeOf(publishOf("a", "x"), { kind: "end-topics", topics: [] }, { kind: "tick" }),
};

describe("the golden file of envelope version 1", () => {
  const golden = readGolden("envelopes-v1.txt");

  it("has exactly one line for each case", () => {
    expect([...golden.keys()]).toEqual(Object.keys(SINCE_1));
  });

  it.each(Object.entries(SINCE_1))("decodes to the case %s", (name, envelope) => {
    const bytes = golden.get(name)!;
    expect(bytes[0]).toBe(1);
    expect(decodeEnvelope(bytes)).toEqual(envelope);
  });
});

describe("the golden file of envelope version 2", () => {
  const golden = readGolden("envelopes-v2.txt");

  it("has exactly one line for each case", () => {
    expect([...golden.keys()]).toEqual(Object.keys(CASES));
  });

  it.each(Object.entries(CASES))(
    "matches the encoding of the case %s, and decodes to it",
    (name, envelope) => {
      expect(Buffer.from(encodeEnvelope(envelope)).toString("hex")).toBe(
        inCurrentFormat(golden.get(name)).toString("hex"),
      );
      expect(decodeEnvelope(golden.get(name)!)).toEqual(envelope);
    },
  );

  it.each(Object.keys(CASES))("fails to decode if the case %s is truncated or has an extra byte", (name) => {
    const bytes = golden.get(name)!;
    for (let end = 0; end < bytes.length; end += 1) {
      expect(codeOf(bytes.subarray(0, end)), `cut to ${end}`).toBe("invalid_command");
    }
    expect(codeOf(Buffer.concat([bytes, Buffer.of(0)]))).toBe("invalid_command");
  });
});

const INFLIGHT = {
  through: 9,
  exchanges: [
    { source: 5, position: 7, packetId: 65_535, qos: 2, subscriptionId: null, received: true },
    { source: 5, position: 8, packetId: 1, qos: 1, subscriptionId: 0, received: false },
  ],
} as const;
const SINCE_4: Record<string, Envelope> = {
  "listing-beside-upkeep": envelopeOf(progress(1, 2, { source: 5, inflight: INFLIGHT }), {
    kind: "adopt-behaviour",
    clusterVersion: 3,
  }),
};

const SINCE_5: Record<string, Envelope> = {
  access: envelopeOf(change(...EVERY_KIND)),
  "login-beside-listing": envelopeOf(
    open("c", { identity: TOKEN }),
    progress(1, 2, { source: 5, inflight: INFLIGHT }),
  ),
};

const SINCE_6: Record<string, Envelope> = {
  actors: envelopeOf(
    { kind: "delete-topic", topic: "a", actor: { revision: 7, identity: TOKEN } },
    { kind: "delete-topic", topic: "b", actor: { revision: 7, identity: TOKEN } },
    { kind: "delete-topic", topic: "c", actor: { revision: 8, identity: { ...TOKEN, cookie: "k" } } },
    { kind: "tick", actor: { revision: 8, identity: null } },
  ),
  "log-out": envelopeOf({ kind: "log-out", user: "a", cookie: "k", expiresAtMs: 1_790_000_000_000 }),
  delay: envelopeOf(
    delayOf("a", "k", { delayMs: 600_000 }),
    {
      ...delayOf("a", "l", { delayMs: 0, atMs: 1_790_000_000_000, expirySeconds: 0, clientId: "c" }),
      sessionNumber: 3,
      receipt: { epoch: 2, packetId: 7 },
      actor: { revision: 7, identity: TOKEN },
    },
    { kind: "cancel-delay", topic: "a", key: "k" },
  ),
  "share-window": envelopeOf(progress(1, 2, { source: 5, window: 20, begun: [3, 9] })),
  "admit-edge": envelopeOf({ kind: "admit-edge", name: "edge-a" }),
};

const SINCE_7: Record<string, Envelope> = {
  deadline: {
    ...envelopeOf(
      publishOf("a", "x", { sessionNumber: 3, epoch: 2 }),
      open("c", { arrivedMs: 1_790_000_000_000 }),
    ),
    deadline: { atMs: 1_790_000_009_000, follows: true },
    lagMs: 0,
  },
};

it("an envelope without a deadline omits the epoch, so that older members can read it", () => {
  const bytesOf = (epoch?: number) =>
    encodeEnvelope(envelopeOf(publishOf("a", "x", { sessionNumber: 3, epoch })));
  expect(bytesOf(2)).toEqual(bytesOf());
});

describe.each([
  [3, SINCE_3],
  [4, SINCE_4],
  [5, SINCE_5],
  [6, SINCE_6],
  [7, SINCE_7],
])("the golden file of envelope version %i", (version, cases) => {
  const golden = readGolden(`envelopes-v${version}.txt`);

  it("has exactly one line for each case", () => {
    expect([...golden.keys()]).toEqual(Object.keys(cases));
  });

  it.each(Object.entries(cases))(
    "matches the encoding of the case %s, and decodes to it",
    (name, envelope) => {
      expect(Buffer.from(encodeEnvelope(envelope)).toString("hex")).toBe(
        inCurrentFormat(golden.get(name)).toString("hex"),
      );
      expect(decodeEnvelope(golden.get(name)!)).toEqual(envelope);
    },
  );
});
