/** Tests how the state machine refuses publishes while a consumer's backlog is full. */
import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { ConsumerJob } from "../../../src/state-machine/consumers/consumer-view.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { readGolden } from "../golden/read-golden.ts";
import { put, started } from "./script.ts";

const REFUSED = { code: "retention_full", detail: expect.stringContaining("consumer resize is full") };

function withFullBacklog(clusterVersion?: number) {
  const driver = started({}, clusterVersion);
  driver.apply(put(driver.machine, "resize"));
  const consumer = driver.machine.consumers.byName("resize")!.number;
  const mark = (isFull: boolean): Command => ({ kind: "mark-backlog", consumer, isFull });
  return { driver, consumer, mark, marked: driver.result(mark(true)) };
}

it("a full backlog refuses publishes to its consumer's topics, and to no others", () => {
  const { driver, mark } = withFullBacklog();
  expect(driver.result(publishOf("jobs/new", "x"))).toMatchObject(REFUSED);
  expect(driver.result(publishOf("other", "x"))).toMatchObject({ kind: "published" });
  driver.apply(mark(false));
  expect(driver.result(publishOf("jobs/new", "x"))).toMatchObject({ kind: "published" });
});

it.each<[string, (machine: Machine, consumer: number) => Command]>([
  ["is set to drop", (machine) => put(machine, "resize", { dropsWhenFull: true })],
  ["becomes a webhook", (machine) => put(machine, "resize", { destination: "{}" })],
  ["skips its backlog", (machine) => put(machine, "resize", {}, { seek: 0 })],
  ["gets other filters", (machine) => put(machine, "resize", { filters: ["else/#"] })],
  ["is removed", (_, consumer) => ({ kind: "delete-consumer", consumer })],
])("publishes are accepted as soon as the consumer %s", (_, change) => {
  const { driver, consumer } = withFullBacklog();
  driver.apply(put(driver.machine, "resize", { maxOpen: 5 }));
  expect(driver.result(publishOf("jobs/new", "x"))).toMatchObject(REFUSED);
  driver.apply(change(driver.machine, consumer));
  expect(driver.result(publishOf("jobs/new", "x"))).toMatchObject({ kind: "published" });
});

it("a consumer that drops ignores a report that was made before it was changed", () => {
  const { driver, mark } = withFullBacklog();
  driver.apply(put(driver.machine, "resize", { dropsWhenFull: true }), mark(true));
  expect(driver.result(publishOf("jobs/new", "x"))).toMatchObject({ kind: "published" });
});

const keptOf = (machine: Machine) => machine.consumers.byName("resize")!.kept;

it("a full backlog keeps the jobs up to where it became full, until it has room again", () => {
  const { driver, mark } = withFullBacklog();
  driver.apply(mark(false), publishOf("jobs/a", "x"), mark(true));
  driver.apply(publishOf("other", "x"), mark(true), put(driver.machine, "resize", { maxOpen: 5 }));
  const ends = () => Array.from(driver.machine.consumers.cursors(), ({ through }) => through);
  expect(ends()).toEqual([1, 1]);
  driver.apply(mark(false));
  expect(ends()).toEqual([undefined, undefined]);
});

it("a full backlog also keeps the dead letters of the jobs that it keeps", () => {
  const { driver, consumer, mark } = withFullBacklog();
  driver.apply(mark(false), publishOf("jobs/a", "x"), mark(true));
  driver.apply({ kind: "pull", consumer, pull: 1, max: 1, waitMs: 0 });
  const [{ number: job, lease }] = [...driver.machine.consumers.byNumber(consumer)!.open] as [ConsumerJob];
  const letter = { payload: new Uint8Array(), contentType: "", properties: new Uint8Array() };
  driver.apply(
    { kind: "ack", consumer, acks: [{ job, lease, outcome: "dead", afterMs: null, reason: "" }] },
    { kind: "bury", consumer, job, letter },
  );
  expect(keptOf(driver.machine)).toEqual({ jobsThrough: 1, lettersThrough: 2 });
});

it("at cluster version 12, a full backlog keeps every job, and counts no losses", () => {
  const { driver, consumer } = withFullBacklog(12);
  expect(keptOf(driver.machine)).toBeNull();
  const report = driver.result({ kind: "mark-backlog", consumer, isFull: true, lost: 3 });
  expect(report).toMatchObject({ code: "upgrade_pending" });
});

it("cluster version 11 knows neither the report nor the setting", () => {
  const { driver, marked } = withFullBacklog(11);
  expect(marked).toMatchObject({ code: "upgrade_pending" });
  const dropping = put(driver.machine, "resize", { dropsWhenFull: true });
  expect(driver.result(dropping)).toMatchObject({ code: "upgrade_pending" });
});

it("the stored formats of cluster version 13 are read and written", () => {
  const [command, ...records] = readGolden("full-backlogs-v13.txt");
  const envelope = envelopeOf({ kind: "mark-backlog", consumer: 1, isFull: true, lost: 300 });
  expect(decodeEnvelope(command![1])).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(command![1]);

  const machine = Machine.load(records.map(([key, value]) => ({ key, value })));
  expect(machine.consumers.byName("resize")).toMatchObject({
    isFull: true,
    kept: { jobsThrough: 1, lettersThrough: 1 },
    counts: { lost: 300 },
  });
});

it("the stored formats of cluster version 12 are read and written", () => {
  const [command, ...records] = readGolden("full-backlogs-v12.txt");
  const envelope = envelopeOf({ kind: "mark-backlog", consumer: 1, isFull: true });
  expect(decodeEnvelope(command![1])).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(command![1]);

  const machine = Machine.load(records.map(([key, value]) => ({ key, value })));
  expect(machine.consumers.byName("resize")).toMatchObject({ isFull: true, isPaused: false });
  expect(machine.consumers.byName("lossy")).toMatchObject({
    isPaused: true,
    settings: { dropsWhenFull: true },
  });
  expect(machine.predictFailure(machine.needsOf(publishOf("jobs/new", "x")))).toMatchObject(REFUSED);
});
