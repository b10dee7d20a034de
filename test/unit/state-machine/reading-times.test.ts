/** Tests that an alarm message gives the time of a reading that is old. */

import { describe, expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command, LastReading } from "../../../src/state-machine/command.ts";
import { READING_TIMES_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Cluster, HOT, HOUR, MINUTE, mute, QUIET, reports, taken, WARM } from "./alarm-script.ts";
import { START_MS } from "./driver.ts";
import { close, open, willOf } from "./session-script.ts";

const UPGRADE: Command = { kind: "adopt-behaviour", clusterVersion: READING_TIMES_SINCE };
const OLD_MS = START_MS - 50 * HOUR;

const timesOf = ({ sent }: Cluster) => sent.map(({ readingTime }) => readingTime);

function watching(revision: number, times: Partial<LastReading>): Command {
  const reading = { topic: "d/1", position: 1, verdict: "holds", value: "9" } as const;
  const readings = [{ ...reading, sinceMs: START_MS, countedFromMs: START_MS, ...times }];
  return { kind: "watch-topics", name: "hot", revision, troubleMs: 0, readings, isLast: true };
}

describe("the reading time of an alarm message", () => {
  it("is given for a backlog, and the other fields are those of the previous cluster version", () => {
    const backlog = [HOT, taken(9, OLD_MS), taken(1, OLD_MS + HOUR), taken(9, START_MS - MINUTE), reports(1)];
    const cluster = new Cluster(UPGRADE, ...backlog);
    const before = new Cluster({ ...UPGRADE, clusterVersion: READING_TIMES_SINCE - 1 }, ...backlog);
    expect(timesOf(cluster)).toEqual([OLD_MS, OLD_MS + HOUR, undefined, undefined]);
    expect(cluster.sent.map(({ readingTime: _, ...rest }) => rest)).toStrictEqual(before.sent);
  });

  it("survives a restart while the timer runs, and is absent if the reading is only as old as the timer", () => {
    const cluster = new Cluster(UPGRADE, WARM, taken(-5, OLD_MS), reports(-5, "d/2"));
    expect(timesOf(cluster.pass(10 * MINUTE))).toEqual([OLD_MS, undefined]);
    const restarted = new Cluster(UPGRADE, WARM, taken(-5, OLD_MS)).stopFor(1).pass(HOUR);
    expect(timesOf(restarted)).toEqual([OLD_MS]);
  });

  it("is absent once a current reading confirms the old one", () => {
    expect(timesOf(new Cluster(UPGRADE, WARM, taken(-5, OLD_MS), reports(-4)).pass(HOUR))).toEqual([
      undefined,
    ]);
  });

  it("is given for a late reading that is evaluated after all", () => {
    const cluster = new Cluster(UPGRADE, HOT, taken(1, START_MS), taken(9, OLD_MS)).pass(HOUR);
    cluster.apply(taken(1, OLD_MS + MINUTE));
    expect(timesOf(cluster)).toEqual([OLD_MS, OLD_MS + MINUTE]);
  });

  it("is given when a mute expires long after the last reading", () => {
    const cluster = new Cluster(UPGRADE, HOT, mute("hot", 8 * HOUR), reports(9)).pass(9 * HOUR);
    expect(timesOf(cluster)).toEqual([START_MS]);
  });

  it.each([
    [{}, START_MS],
    [{ takenMs: OLD_MS }, OLD_MS],
  ])("is given when a new rule finds an old last message with %j", (times, readingTime) => {
    const cluster = new Cluster(UPGRADE, reports(9)).pass(HOUR);
    cluster.apply(HOT);
    cluster.apply(watching(cluster.machine.alarms.get("hot")!.revision, times));
    expect(timesOf(cluster)).toEqual([readingTime]);
  });

  it("is absent for a will, a silence and a removed rule", () => {
    const will = willOf("d/1", { payload: Buffer.from('{"t":9}') });
    const cluster = new Cluster(UPGRADE, HOT, QUIET, open("c", { will }), taken(1, OLD_MS)).pass(3 * HOUR);
    cluster.apply(close(1, 1, { withWill: true }));
    cluster.pass(HOUR).apply({ kind: "remove-alarm", name: "hot" }, taken(1, OLD_MS + HOUR));
    expect(timesOf(cluster)).toEqual(Array(4).fill(undefined));
  });
});

it("the command and the record with a reading's time match their golden bytes", () => {
  const command = watching(2, { takenMs: OLD_MS });
  const cluster = new Cluster(UPGRADE, WARM, taken(-5, OLD_MS));
  cluster.checkpoint();
  const record = cluster.records().findLast(({ key }) => key.startsWith("w/"))!;
  const bytes = {
    watch: Buffer.from(encodeEnvelope(envelopeOf(command))),
    record: Buffer.from(record.value),
  };
  const golden = readGolden("alarms-v10.txt");
  expect(bytes).toEqual({ watch: inCurrentFormat(golden.get("watch")), record: golden.get("record") });
  expect(decodeEnvelope(golden.get("watch")!).commands).toEqual([command]);
});
