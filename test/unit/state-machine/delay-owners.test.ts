/**
 * Checks the owners of delayed messages against a seeded model of these rules:
 *
 * 1. A publish replaces, and a cancellation removes, the messages with its topic and key that its sender controls.
 * 2. A client controls its user's messages, however it authenticated, and those from before the first user.
 * 3. An administrator controls all messages, and so does everybody below cluster version 12.
 * 4. A restart changes nothing.
 */
import { expect, it } from "vitest";
import { ANONYMOUS_IDENTITY, type Identity, OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Chance } from "../../sim/world/chance.ts";
import { change, grant, loginOf, user } from "../access/changes.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { delayOf, everyOf } from "./delay-script.ts";
import { Driver } from "./driver.ts";

const HOUR_MS = 3_600_000;
const ADMIN = loginOf("root");
const SENDERS = [
  ADMIN,
  ANONYMOUS_IDENTITY,
  loginOf("ana"),
  loginOf("bo", { by: "token", issuer: "shop" }),
  loginOf("bo", { by: "certificate" }),
  loginOf("cy", { by: "token", issuer: "shop" }),
];
const CLOSE = change(user("root", "@admins"), user("ana"), grant("@everyone", "write", "#"), {
  op: "set-issuer",
  name: "shop",
  settings: "{}",
});

const sentBy = (identity: Identity, command: Command): Command => ({
  ...command,
  actor: { revision: 0, identity },
});

function run(seed: number, seen: Set<string>): void {
  const chance = new Chance(seed);
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 11 });
  const [closedAt, upgradedAt] = [chance.whole(0, 15), chance.whole(0, 20)];
  let pending: { topic: string; key: string; sender: Identity }[] = [];

  for (let step = 0; step < 120; step += 1) {
    if (step === closedAt) driver.apply(CLOSE);
    if (step === upgradedAt) driver.apply({ kind: "adopt-behaviour", clusterVersion: 12 });
    const sender = step < closedAt ? OPEN_IDENTITY : chance.pick(SENDERS);
    const [topic, key] = [chance.pick(["a", "b"]), chance.pick(["k", "l"])];
    const isCancel = chance.of(0.3);
    const named = isCancel && step >= upgradedAt && chance.of(0.5) ? chance.pick(SENDERS).user : undefined;
    const sameKey = pending.filter((it) => it.topic === topic && it.key === key);
    const removed = sameKey
      .filter(
        (it) =>
          step < upgradedAt ||
          sender === ADMIN ||
          it.sender.user === sender.user ||
          it.sender === OPEN_IDENTITY,
      )
      .filter((it) => named === undefined || it.sender.user === named);
    pending = pending.filter((it) => !removed.includes(it));
    if (removed.length > 1) seen.add("several removed");
    if (removed.length < sameKey.length) seen.add("another's kept");
    if (step >= upgradedAt && sender.user !== "" && removed[0]?.sender === OPEN_IDENTITY)
      seen.add("taken over");

    if (isCancel) {
      const command = {
        kind: "cancel-delay",
        topic,
        key,
        ...(named !== undefined && { user: named }),
      } as const;
      expect(driver.result(sentBy(sender, command))).toEqual(
        removed.length > 0 ? { kind: "done" } : { kind: "failed", code: "delayed_not_found" },
      );
    } else {
      const write = chance.of(0.5) ? everyOf(topic, key, HOUR_MS) : delayOf(topic, key, { delayMs: HOUR_MS });
      const parts = { conditions: [], writes: [write], done: [], idempotency: null, clientId: "" };
      driver.apply(sentBy(sender, chance.of(0.3) ? { kind: "transaction", ...parts } : write));
      pending.push({ topic, key, sender });
    }
    if (chance.of(0.3)) driver.checkpoint();
    if (chance.of(0.1)) {
      driver.checkpoint();
      driver.restart();
    }
    expect(
      [...driver.machine.delayed()].map((it) => `${it.topic} ${it.key} ${it.user}`).sort(),
      `seed ${seed}, step ${step}`,
    ).toEqual(pending.map((it) => `${it.topic} ${it.key} ${it.sender.user}`).sort());
  }
  // No memory stays counted for a key that several users had.
  for (const { topic, key } of pending) driver.apply({ kind: "cancel-delay", topic, key });
  const { memoryBytes } = driver.machine.size;
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.size.memoryBytes).toBe(memoryBytes);
}

it("replacing and cancelling follow the model", () => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 40; seed += 1) run(seed, seen);
  expect(seen.size).toBe(3);
});

it.each([
  ["its own", loginOf("ana")],
  ["an ownerless", OPEN_IDENTITY],
])("a back end that registers %s schedule again after the upgrade keeps its timing", (_, first) => {
  const driver = new Driver();
  const schedule = everyOf("t", "k", HOUR_MS);
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 11 }, sentBy(first, schedule), CLOSE);
  const [{ dueMs } = { dueMs: 0 }] = driver.machine.delayed();
  driver.timeMs += 60_000;
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 12 }, sentBy(loginOf("ana"), schedule));
  expect([...driver.machine.delayed()]).toMatchObject([{ dueMs, user: "ana" }]);
});

it("removing users cancels their messages with a key that others have too", () => {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 12 }, CLOSE, change(user("di")));
  for (const sender of [loginOf("ana"), loginOf("di", { revision: 2 }), ANONYMOUS_IDENTITY])
    driver.apply(sentBy(sender, delayOf("t", "k")));
  driver.apply(change({ op: "remove-user", name: "ana" }, { op: "remove-user", name: "di" }));
  expect([...driver.machine.delayed()]).toMatchObject([{ user: "" }]);
});

it("a cancellation that names its user needs cluster version 12, and keeps its format", () => {
  const command: Command = { kind: "cancel-delay", topic: "t", key: "k", user: "ana" };
  const bytes = Buffer.from(encodeEnvelope(envelopeOf(command)));
  expect([bytes[0], bytes.subarray(-9).toString("hex")]).toEqual([12, "340174016b03616e61"]);
  expect(decodeEnvelope(bytes)).toEqual(envelopeOf(command));
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 11 });
  expect(driver.result(command)).toMatchObject({ code: "upgrade_pending" });
});
