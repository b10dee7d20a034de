/** Tests bridges in the state machine, and the stored format of their commands and records, which later builds must still read. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import {
  type Command,
  type ConsumerSettings,
  NO_PROPERTIES,
  type ReceiveCommand,
  type ReportPushCommand,
} from "../../../src/state-machine/command.ts";
import { sessionNumberOf } from "../../../src/state-machine/consumers/consumer-view.ts";
import { Machine, type MachineOptions } from "../../../src/state-machine/machine.ts";
import { change, grant, revoke, user } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { put, started } from "../consumers/script.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { appended, START_MS } from "../state-machine/driver.ts";
import { publish } from "../state-machine/fleet-commands.ts";

const golden = readGolden("bridges-v6.txt");
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
const MESSAGE = {
  payload: Buffer.from("on"),
  contentType: "",
  qos: 1,
  retain: true,
  expiresAtMs: 0,
  properties: NO_PROPERTIES,
} as const;
const CHANGED = { kind: "failed", code: "consumer_changed" };

function setUp(settings: Partial<ConsumerSettings> = {}, options: MachineOptions = {}, behaviour?: number) {
  const driver = started(options, behaviour);
  driver.apply(change(user("ann"), grant("ann", "write", "jobs/a")));
  driver.apply(put(driver.machine, "c", { destination: '{"bridge":{}}', ...settings }));
  const view = () => driver.machine.consumers.byName("c")!;
  const consumer = view().number;
  driver.apply({ kind: "claim-push", consumer });
  return {
    driver,
    view,
    consumer,
    receive(topic = "jobs/a", more: Partial<ReceiveCommand> = {}): Command {
      return { kind: "receive", consumer, topic, autoCreate: true, message: MESSAGE, ...more };
    },
    report(endpoint: ReportPushCommand["endpoint"], reason: string): Command {
      return { kind: "report-push", consumer, revision: view().revision, endpoint, reason };
    },
  };
}

it("a received message is stored only if the node that currently runs the bridge submitted it", () => {
  const { driver, view, consumer, receive } = setUp();
  driver.applyFrom("2", { kind: "claim-push", consumer });
  expect(driver.result(receive())).toEqual(CHANGED);
  expect(appended(driver.applyFrom("2", receive()))).toMatchObject([{ position: 1, retain: true }]);
  driver.startAgain("2");
  expect(driver.applyFrom("2", receive()).results).toEqual([CHANGED]);
  expect(view().counts).toMatchObject({ received: 1, refused: 0 });
});

it("a message in flight when the bridge is paused is still stored, to preserve the order", () => {
  const { driver, receive } = setUp();
  driver.apply(put(driver.machine, "c", {}, { isPaused: true }));
  expect(driver.result(receive()).kind).toBe("published");
});

it("a received message is offered to every consumer except the bridge itself", () => {
  const { driver, view, receive } = setUp();
  driver.apply(put(driver.machine, "other", { destination: '{"bridge":{}}' }));
  driver.apply(receive(), publish("jobs/a"));
  expect([view().size, driver.machine.consumers.byName("other")?.size]).toEqual([1, 2]);
});

it.each([
  ["may not write", { user: "ann", filters: [] }, "jobs/b", true],
  ["no topic's name", {}, "$SYS/load", true],
  ["no topic's name", {}, "$dead/c", true],
  ["--auto-create", {}, "jobs/a", false],
])(
  "a received message that cannot be stored is counted as refused, with an error that mentions: %s (%#)",
  (words, settings, topic, autoCreate) => {
    const { driver, view, receive } = setUp(settings);
    expect([driver.result(receive(topic, { autoCreate })).kind, driver.machine.head]).toEqual(["done", 0]);
    expect(view()).toMatchObject({
      counts: { received: 0, refused: 1 },
      lastError: { message: expect.stringContaining(words) },
    });
  },
);

it("at the retained message limit, a received message is stored without its retain flag", () => {
  const { driver, view, receive } = setUp({}, { retainedMessagesMax: 1 });
  expect(appended(driver.apply(receive("jobs/a"), receive("jobs/b"))).map(({ retain }) => retain)).toEqual([
    true,
    false,
  ]);
  expect(view()).toMatchObject({
    counts: { received: 2 },
    lastError: { message: expect.stringContaining("without its retain flag") },
  });
});

it("a receive-only bridge stops when its user loses write permission", () => {
  const { driver, view, receive, report } = setUp({ filters: [], user: "ann" });
  driver.apply(report("linked", "5.0"), receive(), publish("jobs/a"));
  expect(view()).toMatchObject({ isUnauthorized: false, size: 0, backlog: null, counts: { received: 1 } });
  driver.apply(change(revoke("ann", "write", "jobs/a")));
  expect(driver.result(receive())).toEqual(CHANGED);
  expect(view()).toMatchObject({ isUnauthorized: true, link: null, counts: { refused: 0 } });
  expect(driver.result(put(driver.machine, "c", { destination: "" }))).toMatchObject({
    code: "invalid_request",
  });
});

it("a bridge's status report from before a settings change does not mark the bridge as connected", () => {
  const { driver, view, report } = setUp();
  const stale = [report("linked", "5.0"), report("refused", "too large")];
  driver.apply(put(driver.machine, "c"), ...stale);
  expect(view()).toMatchObject({ link: null, counts: { refused: 1 } });
  driver.apply(report("linked", "5.0"), report("note", "a filter was refused"));
  expect(view()).toMatchObject({
    link: { protocol: "5.0" },
    downSinceMs: 0,
    lastError: { message: "a filter was refused" },
  });
});

it("a bridge is shown as disconnected when another node takes it over", () => {
  const { driver, view, consumer, report } = setUp();
  driver.apply(report("linked", "5.0"));
  driver.applyFrom("2", { kind: "claim-push", consumer });
  expect(view().link).toBeNull();
});

it("after a restore, a bridge is paused and keeps its counters", () => {
  const { driver, view, receive, report } = setUp();
  driver.apply(report("linked", "5.0"), receive());
  driver.checkpoint();
  driver.machine.leaveCluster();
  driver.applyFrom("new", { kind: "tick" });
  driver.checkpoint();
  driver.restart();
  expect(view()).toMatchObject({ isPaused: true, owner: null, link: null, counts: { received: 1 } });
  expect(driver.applyFrom("new", receive()).results).toEqual([CHANGED]);
});

it("bridge commands match their golden encoding", () => {
  const { receive, report } = setUp();
  const commands = [receive(), report("linked", "5.0"), report("refused", "a"), report("note", "b")];
  expect(hex(encodeEnvelope(envelopeOf(...commands)))).toBe(hex(inCurrentFormat(golden.get("commands"))));
  expect(decodeEnvelope(golden.get("commands")!).commands).toEqual(commands);
});

it("a bridge's stored record matches the golden bytes, and its status survives a restart", () => {
  const { driver, view, receive, report } = setUp({}, {}, 6);
  driver.apply(report("linked", "5.0"), receive(), receive(), report("refused", "a"));
  driver.checkpoint();
  const { key, value } = driver.records().find((record) => record.key.startsWith("c/"))!;
  expect(hex(value)).toBe(hex(golden.get(key)!));
  const cut = driver
    .records()
    .map((record) => (record.key === key ? { key, value: value.subarray(0, -1) } : record));
  expect(() => Machine.load(cut)).toThrow(expect.objectContaining({ code: "store_corrupt" }));
  driver.restart();
  expect(view()).toMatchObject({
    link: { protocol: "5.0", sinceMs: START_MS },
    counts: { received: 2, refused: 1 },
  });
  expect(driver.machine.retainedOf("jobs/a", 0)?.sessionNumber).toBe(sessionNumberOf(view()));
});
