/**
 * Checks revocations in the state machine against a seeded model of these rules:
 *
 * 1. A token is revoked if a revocation of its issuer names its id, or names its user and a later second than its `iat`.
 * 2. A revoked token cannot connect or publish. Its connection ends at once, and its will is never published.
 * 3. Its delayed messages are not published. Restoring the token lets them be published, but `until` does not.
 * 4. Repeating a revocation never shortens it.
 * 5. A persistent session keeps its subscriptions.
 * 6. A restart changes nothing.
 */
import { expect, it } from "vitest";
import type { Identity } from "../../../src/base/access/model.ts";
import type { Revocation } from "../../../src/base/access/revocations.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Chance } from "../../sim/world/chance.ts";
import { change, deny, grant, loginOf } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { delayOf } from "./delay-script.ts";
import { appended, Driver } from "./driver.ts";
import { close, open, subscribe, TICK, willOf } from "./session-script.ts";

const ISSUERS = ["shop", "other"];
const USERS = ["ana", "bo"];
const IDS = ["a", "b", "c", "d"];

const issuerOf = (name: string, settings = {}) =>
  ({ op: "set-issuer", name, settings: JSON.stringify(settings) }) as const;
const tokenOf = (issuer: string, user: string, iat: number, jti: string) =>
  loginOf(user, { by: "token", issuer, token: { iat, jti }, revision: 99_999 });
/** Adds an actor whose revision is old, so that the state machine checks the permission itself. */
const sentBy = (identity: Identity, command: Command): Command => ({
  ...command,
  actor: { revision: 0, identity },
});

function revoke(issuer: string, by: "user" | "id", key: string, revokedAtMs: number, untilMs = 0): Command {
  return { kind: "revoke-tokens", revocation: { issuer, by, key, name: key, revokedAtMs, untilMs } };
}

function driverAt(clusterVersion: number): Driver {
  const driver = new Driver();
  const rules = [
    ...ISSUERS.map((name) => issuerOf(name)),
    grant("@users", "read", "#"),
    grant("@users", "write", "#"),
  ];
  driver.apply({ kind: "adopt-behaviour", clusterVersion }, change(...rules));
  return driver;
}

type Modelled = Pick<Revocation, "issuer" | "by" | "key" | "revokedAtMs"> & { endsMs: number };

function applies({ issuer, by, key, revokedAtMs }: Modelled, identity: Identity): boolean {
  if (identity.issuer !== issuer) return false;
  return by === "id"
    ? identity.token!.jti === key
    : identity.user === key && identity.token!.iat < revokedAtMs / 1_000;
}

function run(seed: number, seen: Set<string>): void {
  const chance = new Chance(seed);
  const driver = driverAt(11);
  let revocations: Modelled[] = [];
  let delays: { topic: string; identity: Identity; dueMs: number }[] = [];
  const connections = new Map<string, Identity>();
  const isRevoked = (identity: Identity) => revocations.some((it) => applies(it, identity));
  const anyToken = () =>
    tokenOf(
      chance.pick(ISSUERS),
      chance.pick(USERS),
      chance.of(0.1) ? 0 : driver.timeMs / 1_000 - chance.whole(0, 4),
      chance.pick(["", ...IDS]),
    );
  const anyTarget = () => {
    const by = chance.pick(["user", "id"] as const);
    const target = { issuer: chance.pick(ISSUERS), by, key: chance.pick(by === "user" ? USERS : IDS) };
    const old = revocations.find(
      (it) => it.issuer === target.issuer && it.by === by && it.key === target.key,
    );
    revocations = revocations.filter((it) => it !== old);
    return { target, old };
  };
  const steps = {
    connect(step: number) {
      const [identity, clientId] = [anyToken(), `c${step}`];
      const will = willOf("will", { delaySeconds: chance.whole(0, 1) });
      const result = driver.result(open(clientId, { identity, will, expirySeconds: 1e6 }));
      expect(result.kind).toBe(isRevoked(identity) ? "failed" : "opened");
      if (result.kind !== "opened") return;
      driver.apply(subscribe(result.session, result.epoch, { filter: "room" }));
      connections.set(clientId, identity);
    },
    publish() {
      const identity = anyToken();
      expect(driver.result(sentBy(identity, publishOf("room", "m"))).kind).toBe(
        isRevoked(identity) ? "failed" : "published",
      );
    },
    delay(step: number) {
      const [identity, topic, delayMs] = [anyToken(), `later/${step}`, 1_000 * chance.whole(1, 6) - 500];
      const result = driver.result(sentBy(identity, delayOf(topic, "k", { delayMs })));
      expect(result.kind).toBe(isRevoked(identity) ? "failed" : "delayed");
      if (result.kind === "delayed") delays.push({ topic, identity, dueMs: driver.timeMs + delayMs });
    },
    revoke() {
      const { target, old } = anyTarget();
      const untilMs = chance.of(0.8) ? driver.timeMs + 1_000 * chance.whole(1, 4) : 0;
      // Another node's clock may be behind that of the earlier revocation.
      const revokedAtMs = driver.timeMs - 1_000 * chance.whole(0, 2);
      expect(
        appended(driver.apply(revoke(target.issuer, target.by, target.key, revokedAtMs, untilMs))),
      ).toEqual([]);
      revocations.push({
        ...target,
        revokedAtMs: Math.max(revokedAtMs, old?.revokedAtMs ?? 0),
        endsMs: Math.max(untilMs || Infinity, old?.endsMs ?? 0),
      });
      for (const [clientId, identity] of connections) {
        if (!isRevoked(identity)) continue;
        connections.delete(clientId);
        seen.add("a connection ends");
      }
    },
    restore() {
      const { target, old } = anyTarget();
      expect(driver.result({ kind: "restore-tokens", ...target }).kind).toBe(old ? "done" : "failed");
      if (old && delays.some(({ identity }) => applies(old, identity)))
        seen.add("a delayed message is restored");
    },
    wait() {
      const published: string[] = [];
      for (const _half of [1, 2]) {
        driver.timeMs += 500;
        published.push(...appended(driver.apply(TICK)).map(({ topic }) => topic.name));
      }
      const due = delays.filter(({ dueMs }) => dueMs <= driver.timeMs);
      expect(published).toEqual(due.filter(({ identity }) => !isRevoked(identity)).map(({ topic }) => topic));
      const ended = revocations.filter(({ endsMs }) => endsMs <= driver.timeMs);
      const dropped = delays.filter(
        (it) => !due.includes(it) && ended.some((one) => applies(one, it.identity)),
      );
      if (dropped.length > 0) seen.add("a delayed message ends with its revocation");
      delays = delays.filter((it) => !due.includes(it) && !dropped.includes(it));
      revocations = revocations.filter((it) => !ended.includes(it));
    },
    restart() {
      const [hash, size] = [driver.machine.stateHash(), driver.machine.size];
      driver.checkpoint();
      driver.restart();
      expect([driver.machine.stateHash(), driver.machine.size]).toEqual([hash, size]);
    },
  };
  for (let step = 0; step < 150; step += 1) {
    chance.pick([...Object.values(steps), steps.delay, steps.wait])(step);
    const { access, sessions } = driver.machine;
    expect([access.revocations.size, driver.machine.delays.messages]).toEqual([
      revocations.length,
      delays.length,
    ]);
    for (const { clientId, owner, subscriptions } of sessions.page(0, Infinity)) {
      const found = [owner !== null, subscriptions.map(({ filter, within }) => within ?? filter)];
      expect(found, `seed ${seed}, step ${step}`).toEqual([connections.has(clientId), ["room"]]);
    }
  }
}

it("revocations follow their rules in seeded runs", () => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 30; seed += 1) run(seed, seen);
  expect(seen.size).toBe(3);
});

it("forbidding delayed messages stops an issuer's earlier ones, but not its wills or another issuer's", () => {
  const driver = driverAt(11);
  const [ana, bo] = [tokenOf("shop", "ana", 1, "a"), tokenOf("other", "bo", 1, "b")];
  driver.apply(sentBy(ana, delayOf("of-ana", "k")), sentBy(bo, delayOf("of-bo", "k")));
  driver.apply(change(issuerOf("shop", { forbidDelayed: true })));
  expect(driver.result(sentBy(ana, delayOf("x", "k")))).toMatchObject({ code: "not_authorized" });
  expect(driver.result(sentBy(ana, { kind: "cancel-delay", topic: "of-bo", key: "k" }))).toMatchObject({
    code: "not_authorized",
  });
  driver.apply(open("c", { identity: ana, expirySeconds: 60, will: willOf("will", { delaySeconds: 1 }) }));
  driver.apply(close(1, 1, { withWill: true }));
  driver.timeMs += 2_000;
  expect(
    appended(driver.apply(TICK))
      .map(({ topic }) => topic.name)
      .sort(),
  ).toEqual(["of-bo", "will"]);
});

it("a publish that a revocation overtakes fails with an error that says so, which makes the client renew", () => {
  const driver = driverAt(11);
  driver.apply(revoke("shop", "id", "a", 1));
  expect(driver.result(sentBy(tokenOf("shop", "ana", 1, "a"), publishOf("t", "m")))).toMatchObject({
    code: "login_failed",
    detail: expect.stringContaining("revoked"),
  });
});

it("an issuer's revoker may revoke only that issuer's tokens, and not with another issuer's token", () => {
  const driver = driverAt(11);
  driver.apply(change(issuerOf("shop", { revoker: "back-end" })));
  const kindOf = (identity: Identity, issuer: string) =>
    driver.result(sentBy(identity, revoke(issuer, "id", "x", 1))).kind;
  expect(kindOf(tokenOf("shop", "back-end", 1, ""), "shop")).toBe("done");
  expect(kindOf(tokenOf("shop", "back-end", 1, ""), "other")).toBe("failed");
  expect(kindOf(tokenOf("other", "back-end", 1, ""), "shop")).toBe("failed");
  expect(kindOf(tokenOf("shop", "ana", 1, ""), "shop")).toBe("failed");
});

it("a user or group has a limited number of deny rules, and one can still be replaced at the limit", () => {
  const driver = driverAt(11);
  const all = Array.from({ length: limits.denialsPerSubjectMax }, (_, at) => deny("@g", "read", `t${at}`));
  expect(driver.result(change(...all, ...all)).kind).toBe("done");
  expect(driver.result(change(deny("@g", "read", "more")))).toMatchObject({ code: "access_full" });
  expect(
    driver.result(change(deny("@g", "read", "more"), { op: "undeny", to: "@g", right: "read", filter: "t0" }))
      .kind,
  ).toBe("done");
});
