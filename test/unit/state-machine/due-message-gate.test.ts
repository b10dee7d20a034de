/** Tests delayed messages and wills that become due while the disks are full, and the leader's flag that makes them wait. */
import { describe, expect, it } from "vitest";
import { COPIES } from "../../../cluster/disk-pressure.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { markLacksCapacity } from "../../../src/commands/patch-header.ts";
import { DueMessageGate } from "../../../src/replica/maintenance/due-message-gate.ts";
import type { Command, Envelope } from "../../../src/state-machine/command.ts";
import type { Applied } from "../../../src/state-machine/effects.ts";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../../../src/state-machine/needs.ts";
import { ADMISSION_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { codeOf, encodeEnvelope, envelopeOf, publishOf } from "../commands/arbitrary-command.ts";
import { started } from "../consumers/script.ts";
import { delayOf } from "./delay-script.ts";
import { appended, type Driver } from "./driver.ts";
import { close, open, TICK, willOf } from "./session-script.ts";
import { presenceOf } from "./user-script.ts";

const MEGABYTE = new Uint8Array(1_000_000);
const topicsOf = (applied: Applied): string[] => appended(applied).map(({ topic }) => topic.name);

/** Applies an entry flagged as lacking disk space. It comes from a separate node, so the driver's sequences are unaffected. */
function onFullDisk(driver: Driver, ...commands: Command[]): Applied {
  const sequence = driver.machine.origins.lastOf("9").sequence + 1;
  return driver.applyEnvelope({
    origin: "9",
    incarnation: 1,
    sequence,
    timeMs: driver.timeMs,
    lacksCapacity: true,
    commands,
  });
}

describe("while the disk is full", () => {
  it("delayed messages, wills and presence removals wait, even across a restart, and are later published in order", () => {
    const driver = started();
    driver.apply(
      delayOf("second", "k", { delayMs: 2_000 }),
      delayOf("first", "k"),
      delayOf("cancelled", "k"),
      open("passing", { expirySeconds: 0, will: willOf("will", { retain: true, expirySeconds: 60 }) }),
      open("kept", { expirySeconds: 1, will: willOf("late-will", { delaySeconds: 9 }) }),
      close(2, 1, { withWill: true }),
      presenceOf("here", 1),
      publishOf("large", "x"),
      { kind: "release-presence", hold: 1 },
    );
    driver.timeMs += 5_000;
    const applied = onFullDisk(
      driver,
      close(1, 1, { withWill: true }),
      { kind: "cancel-delay", topic: "cancelled", key: "k" },
      { kind: "delete-topic", topic: "large" },
    );
    expect([topicsOf(applied), applied.results.map(({ kind }) => kind)]).toEqual([
      [],
      ["done", "done", "done"],
    ]);
    // Sessions still expire, because their backlog may be what fills the disk.
    expect([driver.machine.sessions.size, driver.machine.nextDueMs(false)]).toEqual([0, 0]);
    const hash = driver.machine.stateHash();
    driver.checkpoint();
    driver.restart();
    expect(driver.machine.stateHash()).toBe(hash);
    driver.timeMs += 120_000;
    expect(topicsOf(onFullDisk(driver, TICK))).toEqual([]);
    expect(topicsOf(driver.apply(TICK))).toEqual(["first", "second", "late-will", "will", "here"]);
    expect(driver.machine.retainedOf("will", driver.timeMs)?.expiresAtMs).toBe(driver.timeMs + 60_000);
    expect([driver.machine.wills.published, driver.machine.nextDueMs()]).toEqual([2, 0]);
  });

  it("a will is still published before its client's next connection", () => {
    const driver = started();
    const connect = open("plug", { will: willOf("plug/state", { retain: true }) });
    driver.apply(connect);
    onFullDisk(driver, close(1, 1, { withWill: true }));
    onFullDisk(driver, connect, publishOf("plug/state", "online", {}, { retain: true }));
    expect(topicsOf(driver.apply(TICK))).toEqual([]);
    expect(String(driver.machine.retainedOf("plug/state", 0)?.payload)).toBe("online");
    expect(driver.machine.wills.published).toBe(1);
  });
});

describe("the wills of a restarted node's clients", () => {
  const names = Array.from({ length: 20 }, (_, n) => `w${n}`);
  const connects = names.map((name) => open(name, { will: willOf(name, { payload: MEGABYTE }) }));
  function restarted(clusterVersion: number): Driver {
    const driver = started({}, clusterVersion);
    driver.apply(...connects);
    driver.startAgain("1");
    return driver;
  }
  const bytesOf = (applied: Applied): number => MEGABYTE.byteLength * appended(applied).length;

  it("are published in order, a few megabytes per entry", () => {
    const driver = restarted(ADMISSION_SINCE);
    const steps = [driver.apply({ kind: "node-up", mqtt: "" })];
    while (driver.machine.nextDueMs() !== 0) steps.push(driver.apply(TICK));
    expect(steps.flatMap(topicsOf)).toEqual(names);
    expect(Math.max(...steps.map(bytesOf))).toBeLessThan(DUE_BYTES_PER_ENVELOPE_MAX + MEGABYTE.byteLength);
  });

  it("are not all published in one entry when the clients reconnect together", () => {
    const applied = restarted(ADMISSION_SINCE).apply(...connects.toReversed());
    expect(bytesOf(applied)).toBeLessThan(DUE_BYTES_PER_ENVELOPE_MAX + MEGABYTE.byteLength);
    expect(applied.results[0]).toMatchObject({ code: "overloaded" });
  });

  it("are published in one entry in cluster version 7", () => {
    expect(topicsOf(restarted(7).apply({ kind: "node-up", mqtt: "" }))).toEqual(names);
  });
});

describe("the leader's flag for a full disk (lacksCapacity)", () => {
  const tick = encodeEnvelope(envelopeOf(TICK));

  it("has the expected bytes, and is invalid in an envelope of version 7", () => {
    const marked = markLacksCapacity(tick);
    expect(Buffer.from(marked).toString("hex")).toBe(
      "0b08010000000300000000000000006c50c4a00100000200000000000000013156",
    );
    expect(decodeEnvelope(marked)).toEqual({ ...envelopeOf(TICK), lacksCapacity: true });
    expect(decodeEnvelope(marked.with(0, 8))).toEqual(decodeEnvelope(marked));
    // Release 1.3.0 writes a tick without a deadline in format 2.
    expect(markLacksCapacity(tick.with(0, 2))).toEqual(marked);
    expect(codeOf(marked.with(0, 7))).toBe("invalid_command");
    const timed: Envelope = { ...envelopeOf(TICK), lagMs: 0, deadline: { atMs: 5, follows: true } };
    expect(decodeEnvelope(markLacksCapacity(encodeEnvelope(timed)))).toEqual({
      ...timed,
      lacksCapacity: true,
    });
  });

  function leader(clusterVersion: number, freeBytes: number) {
    const driver = started({}, clusterVersion);
    driver.apply(...Array.from({ length: 30 }, (_, n) => delayOf("t", `${n}`, {}, { payload: MEGABYTE })));
    driver.timeMs += 1_000;
    const disk = { freeBytes };
    const lines: string[] = [];
    const log = (_: object, text: string): void => void lines.push(text);
    const room = new DueMessageGate({
      machine: () => driver.machine,
      disk: () => ({ refuses: "nothing", isPaused: false, spareBytes: (COPIES * disk.freeBytes) / 2 }),
      isLeader: () => true,
      nowMs: () => driver.timeMs,
      logger: { debug: log, info: log, warn: log, error: log, fatal: log },
    });
    return {
      driver,
      disk,
      lines,
      room,
      lacksCapacity: () => decodeEnvelope(room.marked(tick)).lacksCapacity === true,
    };
  }

  it("takes into account the entries that are not applied yet", () => {
    const { driver, lacksCapacity } = leader(ADMISSION_SINCE, 20e6);
    expect([lacksCapacity(), lacksCapacity(), lacksCapacity()]).toEqual([false, false, true]);
    driver.apply(TICK);
    expect([lacksCapacity(), lacksCapacity()]).toEqual([false, true]);
  });

  it("suspends ticks, and is logged once when the wait begins and once when it ends", () => {
    const { driver, disk, lines, room } = leader(ADMISSION_SINCE, 0);
    expect([room.nextDueMs(), room.nextDueMs(), lines]).toEqual([
      0,
      0,
      [expect.stringContaining("wait for free disk space")],
    ]);
    disk.freeBytes = 1e9;
    expect([room.nextDueMs(), lines.length]).toEqual([driver.timeMs, 2]);
  });
});
