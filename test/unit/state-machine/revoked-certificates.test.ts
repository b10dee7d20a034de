/** Tests the revocation of certificates in the state machine and the gate. */
import { expect, it } from "vitest";
import type { CertificateId, Identity } from "../../../src/base/access/model.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { plainGate } from "../../support/gate.ts";
import { change, grant, loginOf } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { holdOf } from "../presence/script.ts";
import { delayOf } from "./delay-script.ts";
import { appended, Driver } from "./driver.ts";
import { open, TICK } from "./session-script.ts";

const LEAF = { issuer: "CN=Devices", serial: "1000" };
const INTERMEDIATE = { issuer: "CN=Root", serial: "0A" };
const DEVICE = loginOf("dev", { by: "certificate", certificates: [LEAF, INTERMEDIATE], revision: 99 });
const RULES = change({ op: "set-issuer", name: "shop", settings: "{}" }, grant("@users", "write", "#"));
const RESTORE = { kind: "restore-tokens", issuer: LEAF.issuer, by: "serial", key: LEAF.serial } as const;

const revoke = (...certificates: CertificateId[]): Command => ({ kind: "revoke-certificates", certificates });
/** Adds an actor whose revision is old, so that the state machine checks the permission itself. */
const sentBy = (identity: Identity, command: Command): Command => ({
  ...command,
  actor: { revision: 0, identity },
});

function driverAt(clusterVersion: number): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion }, RULES);
  return driver;
}

it.each([
  ["itself", LEAF, true],
  ["its intermediate CA", INTERMEDIATE, true],
  ["its serial number for any CA", { ...LEAF, issuer: "" }, true],
  ["another CA's certificate with its number", { ...LEAF, issuer: "CN=Root" }, false],
])(
  "after restarts, a certificate's session, presence and delayed message know a revocation of %s",
  (_name, id, isEnded) => {
    const driver = driverAt(12);
    const restart = (): void => {
      driver.checkpoint();
      driver.restart();
    };
    driver.apply(
      open("c", { identity: DEVICE }),
      sentBy(DEVICE, holdOf("here", 1, 60_000)),
      sentBy(DEVICE, delayOf("later", "k")),
    );
    restart();
    const { effects } = driver.apply(revoke(id));
    restart();
    driver.timeMs += 3_600_000;
    const topics = appended(driver.apply(TICK)).map(({ topic }) => topic.name);
    expect({
      isDisplaced: effects.some(({ kind }) => kind === "session-displaced"),
      isAbsent: driver.machine.presences.size === 0,
      isStopped: !topics.includes("later"),
      isRefused: driver.result(sentBy(DEVICE, publishOf("t", "m"))).kind === "failed",
    }).toEqual({ isDisplaced: isEnded, isAbsent: isEnded, isStopped: isEnded, isRefused: isEnded });
  },
);

it("repeating a revocation changes nothing, and one invalid entry stores none", () => {
  const driver = driverAt(12);
  driver.apply(revoke(LEAF));
  const { access } = driver.machine;
  const { revision } = access;
  expect(driver.result(revoke(LEAF, LEAF)).kind).toBe("done");
  expect(driver.result(revoke(INTERMEDIATE, { ...LEAF, serial: "" }))).toMatchObject({
    code: "invalid_request",
  });
  expect([access.revision, access.revocations.size]).toEqual([revision, 1]);
});

it("at cluster version 11, certificates cannot be revoked", () => {
  const driver = driverAt(11);
  for (const command of [revoke(LEAF), RESTORE]) {
    expect(driver.machine.supports(command)).toBe(false);
    expect(driver.result(command)).toMatchObject({ code: "upgrade_pending" });
  }
});

it("an identity that does not know all its certificates is refused while any certificate is revoked", async () => {
  const broker = new FakeBroker();
  const gate = plainGate(broker, systemClock);
  const submit = (command: Command) => new Promise((resolve) => broker.submit(command, resolve));
  const ofOldTicket = loginOf("dev", { by: "certificate", revision: 99 });
  const partial: Identity = { ...ofOldTicket, certificates: [INTERMEDIATE], hasPartialChain: true };
  const admitted = (): boolean[] =>
    [ofOldTicket, partial, loginOf("ana", { by: "token", issuer: "shop", revision: 99 })].map((it) =>
      gate.admits(it),
    );
  await submit(RULES);
  expect(admitted()).toEqual([true, true, true]);
  await submit(revoke(LEAF));
  expect(admitted()).toEqual([false, false, true]);
  expect(gate.whyRefused(partial)).toContain("connect again with a new TLS session");
  await submit(RESTORE);
  expect(admitted()).toEqual([true, true, true]);
});
