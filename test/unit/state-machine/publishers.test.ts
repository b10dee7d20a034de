/** Tests which publisher the state machine records with a message, from cluster version 10. */
import { beforeEach, describe, expect, it } from "vitest";
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { withoutPublishers } from "../../../src/commands/patch-header.ts";
import { type Command, immediateWrite, type Write } from "../../../src/state-machine/command.ts";
import { BROKER_PUBLISHER, bridgePublisher, clientPublisher } from "../../../src/state-machine/publisher.ts";
import { change, grant, loginOf, user } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { answer, LETTER, put, started } from "../consumers/script.ts";
import { holdOf, releaseOf } from "../presence/script.ts";
import { delayOf, everyOf } from "./delay-script.ts";
import { appended, type Driver } from "./driver.ts";
import { close, open, TICK, willOf } from "./session-script.ts";

const ANA = loginOf("ana");
const ON_HTTP = clientPublisher("ana", "");
const ON_PHONE = clientPublisher("ana", "phone");
const [MESSAGE] = publishOf("t", "x").messages;

let driver: Driver;

function start(clusterVersion?: number): void {
  driver = started({}, clusterVersion);
  driver.recordsPublishers = true;
  driver.apply(
    change(user("ana"), user("phone"), grant("@everyone", "write", "#"), grant("@everyone", "read", "#")),
  );
}

beforeEach(() => start());

const by = (identity: Identity | null, command: Command): Command => ({
  ...command,
  actor: { revision: driver.machine.access.revision, identity },
});
const inSession = (epoch: number, retain = false): Command =>
  by(null, publishOf("t", "x", { sessionNumber: 1, epoch }, { retain }));
const transactionOf = (clientId: string, write: Write): Command =>
  by(ANA, { kind: "transaction", conditions: [], writes: [write], done: [], idempotency: null, clientId });

/** Applies the commands, reloads the state from its records, and returns the publishers of the new messages. */
function publishersOf(...commands: Command[]) {
  const messages = appended(driver.apply(...commands));
  const hash = driver.machine.stateHash();
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.stateHash()).toBe(hash);
  return messages.map(({ publisher }) => publisher);
}

function later(ms: number, command: Command = TICK) {
  driver.timeMs += ms;
  return publishersOf(command);
}

describe("a publish", () => {
  it("over HTTP has the user, in every message of a batch", () => {
    expect(publishersOf(by(ANA, publishOf("t", "x", { messages: [MESSAGE!, MESSAGE!] })))).toEqual([
      ON_HTTP,
      ON_HTTP,
    ]);
  });

  it("of an anonymous client is not mistaken for one of the broker", () => {
    const publishers = publishersOf(by(ANONYMOUS_IDENTITY, publishOf("t", "x")), publishOf("t", "x"));
    expect(publishers).toEqual([clientPublisher("", ""), BROKER_PUBLISHER]);
  });

  it("over MQTT has the session's user and client id, with or without a QoS 2 receipt", () => {
    const atQos2 = by(null, publishOf("t", "x", { sessionNumber: 1, receipt: { epoch: 1, packetId: 1 } }));
    expect(publishersOf(open("phone", { identity: ANA }), inSession(1), atQos2)).toEqual([
      ON_PHONE,
      ON_PHONE,
    ]);
  });

  it.each([
    ["resumed the session", open("phone", { identity: ANA })],
    ["started a clean session", open("phone", { identity: ANA, cleanStart: true })],
    ["taken over the client id as another user", open("phone", { identity: loginOf("phone") })],
  ])("that arrives after a new connection has %s keeps its own publisher", (_, next) => {
    publishersOf(open("phone", { identity: ANA }), next);
    expect(publishersOf(inSession(1))).toEqual([ON_PHONE]);
  });

  it("of an anonymous client is not attributed to the user who has since resumed its session", () => {
    publishersOf(
      open("phone", { identity: ANONYMOUS_IDENTITY }),
      inSession(1),
      open("phone", { identity: ANA }),
    );
    expect(publishersOf(inSession(1))).toEqual([clientPublisher("", "phone")]);
    expect(driver.machine.sessions.byClientId("phone")?.identity.user).toBe("ana");
  });

  it("in a transaction has the user and the client id", () => {
    const write = immediateWrite(publishOf("t", "x"), null);
    expect(publishersOf(transactionOf("", write), transactionOf("phone", write))).toEqual([
      ON_HTTP,
      ON_PHONE,
    ]);
  });

  it("of imported readings has the importing user", () => {
    const readings: Command = {
      kind: "import",
      topic: "t",
      autoCreate: true,
      after: 0,
      messages: [MESSAGE!],
    };
    expect(publishersOf(by(ANA, readings))).toEqual([ON_HTTP]);
  });
});

describe("a retained message", () => {
  const retained = () => driver.machine.retainedOf("t", driver.timeMs)?.publisher;

  it("keeps its publisher after its session has ended", () => {
    publishersOf(open("phone", { identity: ANA }), inSession(1, true), close(1, 1, { expirySeconds: 0 }));
    expect(retained()).toEqual(ON_PHONE);
  });

  it("has the user who patched it last", () => {
    publishersOf(by(loginOf("phone"), publishOf("t", '{"a":1}', {}, { retain: true })));
    const patch = immediateWrite(publishOf("t", '{"b":2}', {}, { retain: true }), null, 1_000);
    expect(publishersOf(transactionOf("", patch))).toEqual([ON_HTTP]);
    expect(retained()).toEqual(ON_HTTP);
  });

  it("counts its publisher against the memory limit, until it is deleted", () => {
    const { memoryBytes } = driver.machine.size;
    const costOf = (recordsPublishers: boolean) => {
      driver.recordsPublishers = recordsPublishers;
      publishersOf(by(loginOf("u".repeat(200)), publishOf("t", "x", {}, { retain: true })));
      return driver.machine.size.memoryBytes;
    };
    expect(costOf(true) - costOf(false)).toBeGreaterThan(200);
    costOf(true);
    publishersOf({ kind: "delete-topic", topic: "t" });
    expect(driver.machine.size.memoryBytes).toBe(memoryBytes);
  });
});

describe("a message that the broker publishes later names the original publisher", () => {
  it("for a will, even if another user's connection triggers it", () => {
    publishersOf(open("phone", { identity: ANA, will: willOf("t") }));
    expect(publishersOf(open("phone", { identity: loginOf("phone") }))).toEqual([ON_PHONE]);
  });

  it("for a will with a delay", () => {
    publishersOf(
      open("phone", { identity: ANA, will: willOf("t", { delaySeconds: 5 }) }),
      close(1, 1, { withWill: true }),
    );
    expect(later(5_000)).toEqual([ON_PHONE]);
  });

  it("for a will that waited for disk space", () => {
    publishersOf(open("phone", { identity: ANA, expirySeconds: 0, will: willOf("t") }));
    const commands = [close(1, 1, { withWill: true })];
    const envelope = { origin: "2", incarnation: 1, sequence: 1, timeMs: driver.timeMs, commands };
    expect(appended(driver.applyEnvelope({ ...envelope, lacksCapacity: true }))).toEqual([]);
    expect(later(1)).toEqual([ON_PHONE]);
  });

  it("for a delayed message, alone or in a transaction", () => {
    publishersOf(by(ANA, delayOf("t", "a", { clientId: "phone" })), transactionOf("", delayOf("t", "b")));
    expect(later(1_000)).toEqual([ON_PHONE, ON_HTTP]);
  });

  it("for each occurrence of a schedule", () => {
    publishersOf(by(ANA, everyOf("t", "k", 1_000)));
    for (const _ of [1, 2]) {
      const occurrences = [...driver.machine.delayed()].map(({ number, dueMs }) => ({
        number,
        dueMs,
        nextMs: 0,
      }));
      expect(later(1_000, { kind: "recur", occurrences })).toEqual([ON_HTTP]);
    }
  });

  it.each([ON_PHONE, null])("for the dead letter of a message from %o", (publisher) => {
    driver.apply(put(driver.machine, "c"), publishOf("jobs/a", "x"));
    const consumer = driver.machine.consumers.byName("c")!.number;
    driver.apply({ kind: "pull", consumer, pull: 1, max: 1, waitMs: 0 });
    driver.apply({ kind: "ack", consumer, acks: [answer({ number: 1, lease: 1 }, "dead")] });
    const letter = publisher === null ? LETTER : { ...LETTER, publisher };
    expect(publishersOf({ kind: "bury", consumer, job: 1, letter })).toEqual([publisher]);
  });
});

it("a bridge publishes what it receives, and the broker publishes the bridge's state", () => {
  driver.apply(put(driver.machine, "plant", { destination: '{"bridge":{}}' }));
  const consumer = driver.machine.consumers.byName("plant")!.number;
  const receive = { kind: "receive", consumer, topic: "t", autoCreate: true, message: MESSAGE! } as const;
  const publishers = publishersOf({ kind: "claim-push", consumer }, receive, {
    ...receive,
    isStateReport: true,
  });
  expect(publishers).toEqual([bridgePublisher("plant"), BROKER_PUBLISHER]);
});

it("a presence is published by its user, and cleared by the broker", () => {
  expect(publishersOf(by(ANA, holdOf("online/ana", 1)))).toEqual([ON_HTTP]);
  expect([...publishersOf(releaseOf(1)), ...later(1)]).toEqual([BROKER_PUBLISHER]);
});

it("the broker publishes client events and alarms, although a user caused them", () => {
  const settings = { filter: "t", where: [], when: "!= 1", until: "", forMs: 0 };
  driver.apply({ kind: "announce-clients", isOn: true }, { kind: "set-alarm", name: "a", settings });
  expect(publishersOf(open("phone", { identity: ANA }))).toEqual([BROKER_PUBLISHER]);
  expect(publishersOf(by(ANA, publishOf("t", "2")))).toEqual([ON_HTTP, BROKER_PUBLISHER]);
});

describe.each([
  ["at cluster version 9", () => start(9)],
  ["with recording turned off", () => Object.assign(driver, { recordsPublishers: false })],
])("%s", (_, setUp) => {
  it("no message gets a publisher, and no retained message or closed connection is stored with one", () => {
    setUp();
    const connect = open("phone", { identity: ANA, will: willOf("will", { retain: true }) });
    const publishers = publishersOf(connect, inSession(1, true), connect, by(ANA, delayOf("t", "k")));
    expect([...publishers, ...later(1_000)]).toEqual([null, null, null]);
    expect(driver.records().filter(({ key, value }) => /^[lr]\//.test(key) && value[0] === 10)).toEqual([]);
  });
});

it("a leader that does not record publishers clears only that flag, in a copy of the entry", () => {
  const envelope = { ...envelopeOf(TICK), deadline: { atMs: 5, follows: true }, lagMs: 0 };
  const bytes = encodeEnvelope({ ...envelope, recordsPublishers: true });
  expect(decodeEnvelope(withoutPublishers(bytes))).toEqual(envelope);
  expect(decodeEnvelope(bytes).recordsPublishers).toBe(true);
});
