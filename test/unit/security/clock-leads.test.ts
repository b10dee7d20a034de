/**
 * Checks the revocation of a user against a seeded model of an issuer whose clock is wrong, and is corrected. The
 * model runs the real observers of several processes, the state machine and the choice of the cutoff. The rules:
 *
 * 1. A revocation ends every token that any process has accepted, unless it was dated more than a minute ahead.
 * 2. If a fresh token has shown the clock's lead in the last five minutes, it also ends the tokens not used yet.
 * 3. A token that is signed after the call works, unless a larger lead was shown in the last twelve minutes.
 * 4. Even then, a token that is signed a minute later works.
 * 5. A revocation waits for two seconds at most.
 * 6. An issuer has at most two observations of each kind, and steady traffic rarely adds one.
 * 7. A restart changes nothing.
 */
import { expect, it } from "vitest";
import type { NodeBroker } from "../../../src/replica/broker.ts";
import { cutoffOf } from "../../../src/services/security/revoke-tokens.ts";
import { TokenObserver } from "../../../src/services/security/token-observer.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { Chance } from "../../sim/world/chance.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { change } from "../access/changes.ts";
import { Driver } from "../state-machine/driver.ts";

const MINUTE_MS = 60_000;
const issuerOf = (name: string) => change({ op: "set-issuer", name, settings: "{}" });

/** A cluster that commits the commands of its observers when the test says so. */
class Cluster {
  readonly driver = new Driver();
  readonly clock = new ManualClock(this.driver.timeMs);
  submitted = 0;
  readonly #pending: [Command, (result: CommandResult) => void][] = [];

  constructor(clusterVersion = 12) {
    this.driver.apply({ kind: "adopt-behaviour", clusterVersion }, issuerOf("shop"));
  }

  get observations() {
    return this.driver.machine.access.revocations.observations;
  }

  get leadMs(): number {
    return this.observations.largest("shop", "lead", this.driver.timeMs) ?? 0;
  }

  observer(): TokenObserver {
    const { driver } = this;
    const broker = {
      get state() {
        return driver.machine as unknown as NodeBroker["state"];
      },
      nowMs: () => driver.timeMs,
      submit: (command: Command, done: (result: CommandResult) => void) => {
        this.submitted += 1;
        this.#pending.push([command, done]);
      },
    };
    return new TokenObserver(broker, this.clock);
  }

  commit(): void {
    for (let next = this.#pending.shift(); next; next = this.#pending.shift())
      next[1](this.driver.result(next[0]));
  }

  fail(): void {
    for (const [, done] of this.#pending.splice(0)) done({ kind: "failed", code: "no_leader" });
  }

  pass(ms: number): void {
    this.driver.timeMs += ms;
    this.clock.advance(ms);
  }

  /** Returns the `iat` of a token that is signed now, on a clock that is ahead by `leadMs`. */
  iat(leadMs: number): number {
    return Math.floor((this.driver.timeMs + leadMs) / 1_000);
  }
}

function run(seed: number, seen: Set<string>): void {
  const chance = new Chance(seed);
  const cluster = new Cluster();
  const { driver } = cluster;
  const observers = [cluster.observer(), cluster.observer(), cluster.observer()];
  const shown: { atMs: number; iat: number; leadMs: number; isFresh: boolean }[] = [];
  let leadMs = 0;
  const show = (iat: number, itsLeadMs: number, isFresh: boolean): void => {
    void chance.pick(observers).observe("shop", { iat, jti: chance.pick(["", "id"]) });
    shown.push({ atMs: driver.timeMs, iat, leadMs: itsLeadMs, isFresh });
  };
  for (let step = 0; step < 300; step += 1) {
    cluster.pass(chance.whole(0, chance.pick([300, 3_000, 30_000, 200_000])));
    const act = chance.whole(0, 19);
    if (act === 0) leadMs = chance.pick([0, 0, chance.whole(1, 2_000), chance.whole(2_000, MINUTE_MS)]);
    else if (act === 1) {
      const absurdMs = chance.pick([MINUTE_MS, 61 * MINUTE_MS, 1e12]);
      show(cluster.iat(absurdMs), absurdMs, false);
    } else if (act === 2) {
      driver.checkpoint();
      const before = cluster.observations.of("shop");
      driver.restart();
      expect(cluster.observations.of("shop")).toEqual(before);
    } else if (act < 14) {
      for (let count = chance.whole(1, 3); count > 0; count -= 1) {
        const ageMs = chance.pick([0, chance.whole(0, MINUTE_MS)]);
        show(cluster.iat(leadMs - ageMs), leadMs, ageMs === 0);
      }
    } else {
      const { revokedAtMs, waitMs } = cutoffOf(driver.timeMs, { given: 0, observed: cluster.leadMs });
      const isRevoked = (iat: number): boolean => 1_000 * iat < revokedAtMs;
      const since = (ms: number) =>
        shown.filter((it) => it.atMs > driver.timeMs - ms && it.leadMs <= MINUTE_MS);
      expect(since(Infinity).filter(({ iat }) => !isRevoked(iat))).toEqual([]);
      if (leadMs >= 2_000 && since(5 * MINUTE_MS).some((it) => it.isFresh && it.leadMs === leadMs)) {
        expect(isRevoked(cluster.iat(leadMs))).toBe(true);
        seen.add("an unused token");
      }
      const isOutdated = since(12 * MINUTE_MS).some((it) => it.leadMs > leadMs);
      expect(waitMs).toBeLessThanOrEqual(2_002);
      cluster.pass(waitMs);
      if (!isOutdated) expect(isRevoked(cluster.iat(leadMs))).toBe(false);
      seen.add(isRevoked(cluster.iat(leadMs)) ? "a refused new token" : "a working new token");
      expect(isRevoked(cluster.iat(leadMs + MINUTE_MS))).toBe(false);
    }
    cluster.commit();
    for (const kind of ["lead", "excessive-lead", "id", "no-id"])
      expect(cluster.observations.of("shop").filter((it) => it.kind === kind).length).toBeLessThanOrEqual(2);
  }
}

it("the revocation of a user follows its rules in seeded runs", () => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 40; seed += 1) run(seed, seen);
  expect(seen.size).toBe(3);
});

it.each([
  [0, 1],
  [20_000, 100],
])("an hour of fresh tokens with a lead of %d ms takes at most %d commands", (leadMs, commandsMax) => {
  const chance = new Chance(1);
  const cluster = new Cluster();
  const observer = cluster.observer();
  for (let token = 0; token < 36_000; token += 1) {
    void observer.observe("shop", { iat: cluster.iat(leadMs), jti: String(token) });
    cluster.commit();
    cluster.pass(chance.whole(0, 200));
  }
  expect(cluster.submitted).toBeLessThanOrEqual(commandsMax);
});

it("without a leader, a client waits one second for its lead, which is stored later", async () => {
  const cluster = new Cluster();
  const observer = cluster.observer();
  const waiting = observer.observe("shop", { iat: cluster.iat(30_000), jti: "" });
  for (let second = 0; second < 5; second += 1) {
    cluster.fail();
    cluster.pass(1_000);
  }
  await waiting;
  expect(cluster.leadMs).toBe(0);
  cluster.commit();
  expect(cluster.leadMs).toBe(30_000);
});

it("an observation changes no revision, ends with its issuer, and needs cluster version 12", () => {
  const observation = { kind: "lead", leadMs: 5 } as const;
  const command: Command = { kind: "observe-token", issuer: "shop", observation };
  expect(new Cluster(11).driver.result(command)).toMatchObject({ code: "upgrade_pending" });
  const cluster = new Cluster();
  const { driver } = cluster;
  const { revision } = driver.machine.access;
  driver.apply(command, { ...command, issuer: "unknown" });
  expect([driver.machine.access.revision, [...cluster.observations.issuers()]]).toEqual([revision, ["shop"]]);
  driver.checkpoint();
  driver.apply(change({ op: "remove-issuer", name: "shop" }), issuerOf("other"), {
    ...command,
    issuer: "other",
  });
  driver.checkpoint();
  driver.restart();
  expect([...cluster.observations.issuers()]).toEqual(["other"]);
});
