/** Tests revoked permissions, logouts, and client ids that another user has taken, from cluster version 6. */

import { expect, it } from "vitest";
import {
  type AccessChange,
  ANONYMOUS_IDENTITY,
  type Identity,
  OPEN_IDENTITY,
} from "../../../src/base/access/model.js";
import { limits } from "../../../src/base/limits/limits.js";
import { decodeEnvelope } from "../../../src/commands/decode.js";
import { EnvelopeEncoder } from "../../../src/commands/encode.js";
import type { Command } from "../../../src/state-machine/command.js";
import { Machine } from "../../../src/state-machine/machine.js";
import { sessionCounts } from "../../support/counts.js";
import { change, grant, loginOf, revoke, TOKEN, user } from "../access/changes.js";
import { publishOf } from "../commands/arbitrary-command.js";
import { readGolden } from "../golden/read-golden.js";
import { Driver, START_MS } from "./driver.js";
import { close, open, progress, subscribe, willOf } from "./session-script.js";

function driverWith(clusterVersion: number, ...changes: AccessChange[]): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion }, change(...changes));
  return driver;
}
const identity = loginOf("a");
const block = (name: string, blocked = true): AccessChange => ({ op: "set-user", name, blocked });
const by = (identity: Identity | null, command: Command): Command => ({
  ...command,
  actor: { revision: 1, identity },
});
const inSession = (topic: string): Command => by(null, { ...publishOf(topic, "m"), sessionNumber: 1 });
const outcome = (driver: Driver, command: Command) => {
  const result = driver.result(command);
  return result.kind === "failed" ? result.code : result.kind;
};

it.each<[string, AccessChange, string]>([
  ["a change for another user", user("b"), "published"],
  ["the revocation of another grant", revoke("a", "write", "y"), "published"],
  ["the revocation of its grant", revoke("@g", "write", "x"), "not_authorized"],
  ["leaving its group", user("a"), "not_authorized"],
  ["a block", block("a"), "login_failed"],
  ["a new password", { op: "set-user", name: "a", password: "new" }, "login_failed"],
  ["the user's removal", { op: "remove-user", name: "a" }, "login_failed"],
])("a publish is authorized again if it is applied after %s", (_, one, expected) => {
  const driver = driverWith(6, user("a", "@g"), grant("@g", "write", "x"), grant("a", "write", "y"));
  driver.apply(open("c", { identity }), change(one));
  expect(outcome(driver, by(identity, publishOf("x", "m")))).toBe(expected);
  expect(outcome(driver, inSession("x"))).toBe(expected === "login_failed" ? "session_displaced" : expected);
});

it("a publish is authorized with the session's client id, and an anonymous publish never gets a later user's permissions", () => {
  const driver = driverWith(6, user("a"), grant("a", "write", "%c"), grant("@anonymous", "write", "c"));
  driver.apply(open("c", { identity: ANONYMOUS_IDENTITY }), change(revoke("@anonymous", "write", "c")));
  driver.apply(open("c", { identity }));
  expect(outcome(driver, inSession("c"))).toBe("published");
  expect(outcome(driver, inSession("d"))).toBe("not_authorized");
  expect(outcome(driver, by(ANONYMOUS_IDENTITY, inSession("c")))).toBe("not_authorized");
});

it("an access change is rejected if its sender is no longer an administrator when the change is applied", () => {
  const driver = driverWith(6, user("a", "@admins"), user("b", "@admins"));
  const unblock = change(block("a", false));
  driver.apply(change(block("a")));
  expect(outcome(driver, by(identity, unblock))).toBe("login_failed");
  expect(outcome(driver, { ...unblock, actor: { revision: 0, identity: OPEN_IDENTITY } })).toBe(
    "login_required",
  );
  expect(outcome(driver, by(loginOf("b"), unblock))).toBe("done");
});

it("commands that name their sender need envelope version 6, in which a repeated sender takes one byte", () => {
  const cookie = { ...identity, cookie: "k" };
  const publish: Command = publishOf("x", "m");
  const logOut: Command = { kind: "log-out", user: "a", cookie: "k", expiresAtMs: START_MS };
  const commands: Command[] = [
    by(TOKEN, publish),
    publish,
    by(TOKEN, publish),
    by(cookie, publish),
    by(null, publish),
    logOut,
  ];
  const encoder = new EnvelopeEncoder();
  encoder.begin("1", 1);
  const [first = 0, second = 0, third = 0] = commands.map((command) => encoder.add(command));
  encoder.add(change(user("a")));
  const bytes = encoder.finish(1, START_MS);
  expect([bytes[0], third - second]).toEqual([6, second - first + 1]);
  const decoded = decodeEnvelope(bytes).commands.slice(0, -1);
  expect(decoded.map(({ actor }) => actor)).toEqual(commands.map(({ actor }) => actor));
  expect(decoded.at(-1)).toEqual(logOut);
});

it.each([
  [5, 1],
  [6, 0],
])(
  "in cluster version %i, a password change lets %i wills of the old connection be published, delayed or not",
  (clusterVersion, left) => {
    for (const delaySeconds of [0, 1]) {
      const driver = driverWith(clusterVersion, user("a"), grant("a", "write", "w"));
      driver.apply(open("c", { identity, will: willOf("w", { delaySeconds }) }));
      driver.apply(change({ op: "set-user", name: "a", password: "new" }));
      driver.timeMs += 2_000;
      driver.apply({ kind: "tick" });
      expect(sessionCounts(driver.machine)).toMatchObject({ willsPublished: left, willsDropped: 1 - left });
    }
  },
);

const logOut = (cookie: string, name = "a"): Command => ({
  kind: "log-out",
  user: name,
  cookie,
  expiresAtMs: START_MS + 1_000,
});

it("a logout revokes one cookie, survives a restart, and is removed after the cookie has expired", () => {
  const driver = driverWith(6, user("a"), grant("a", "write", "x"));
  const admits = (cookie: string) => driver.machine.access.admits({ ...identity, cookie });
  driver.apply(logOut("k"), logOut("k"));
  driver.checkpoint();
  driver.restart();
  expect([admits("k"), admits("l"), driver.machine.access.logouts.size]).toEqual([false, true, 1]);
  expect(outcome(driver, by({ ...identity, cookie: "k" }, publishOf("x", "m")))).toBe("login_failed");
  driver.timeMs += 1_000 + limits.logoutMarginMs;
  driver.apply(logOut("m", "b"));
  driver.checkpoint();
  const hash = driver.machine.stateHash();
  driver.restart();
  expect([[...driver.machine.access.logouts.users()], driver.machine.stateHash()]).toEqual([["b"], hash]);
});

it("a logout beyond the per-user limit revokes all of the user's older cookies, but no newer one", () => {
  const driver = driverWith(6, user("a"));
  driver.apply(...Array.from({ length: limits.logoutsPerUserMax + 1 }, (_, i) => logOut(`${i}`)));
  driver.checkpoint();
  driver.restart();
  const { access } = driver.machine;
  expect(access.logouts.size).toBe(limits.logoutsPerUserMax);
  expect(access.admits({ ...identity, cookie: "0" })).toBe(false);
  expect([access.admits({ ...identity, cookie: "new", revision: 2 }), access.admits(identity)]).toEqual([
    true,
    true,
  ]);
});

function occupied(clusterVersion: number): Driver {
  const driver = driverWith(clusterVersion, user("a"), user("dev"), grant("@users", "read", "x"));
  driver.apply(
    open("dev", { identity }),
    subscribe(1, 1, { filter: "x" }),
    open("other", { identity }),
    close(2, 1),
  );
  return driver;
}

it("a user can reclaim the client id that equals its name from another user, who then cannot take it back", () => {
  const device = { identity: loginOf("dev") };
  expect(outcome(occupied(5), open("dev", device))).toBe("not_authorized");
  const driver = occupied(6);
  expect(driver.result(open("dev", device))).toMatchObject({ session: 3, present: false });
  expect(driver.machine.sessions.byNumber(1)).toBeUndefined();
  expect(outcome(driver, open("dev", { identity }))).toBe("not_authorized");
  expect(outcome(driver, open("other", device))).toBe("not_authorized");
});

it("blocking a user frees its client ids, and a session that nobody took over resumes after unblocking", () => {
  const driver = occupied(6);
  driver.apply(change(block("a")));
  expect(driver.result(open("other", { identity: loginOf("dev") }))).toMatchObject({ present: false });
  driver.apply(change(block("a", false)));
  expect(driver.result(open("dev", { identity: { ...identity, revision: 3 } }))).toMatchObject({
    present: true,
  });
});

it("offline sessions are counted per user, also after a restart", () => {
  const driver = occupied(6);
  const away = () => ["", "a", "dev"].map((name) => driver.machine.sessions.awayOf(name));
  expect(away()).toEqual([0, 1, 0]);
  driver.apply(close(1, 1));
  driver.checkpoint();
  driver.restart();
  expect(away()).toEqual([0, 2, 0]);
  driver.apply(open("dev", { identity: loginOf("dev") }), close(3, 1), open("other", { identity }));
  expect(away()).toEqual([0, 0, 1]);
});

it("the records of a logout and of a shared subscription member's in-flight limit match the golden bytes of version 6", () => {
  const driver = driverWith(6, user("a"), grant("a", "read", "x"));
  driver.apply(logOut("k"), open("c", { identity }), subscribe(1, 1, { filter: "x", share: "s" }));
  driver.apply(
    progress(1, 1, { source: driver.machine.sessions.byNumber(1)!.subscriptions[0]!.source, window: 20 }),
  );
  driver.apply(publishOf("x", "m"));
  driver.checkpoint();
  const golden = [...readGolden("state-v6.txt")].map(([key, value]) => ({ key, value }));
  expect(driver.records().map(({ key, value }) => ({ key, value: Buffer.from(value) }))).toEqual(golden);
  const loaded = Machine.load(golden);
  expect(loaded.stateHash()).toBe(driver.machine.stateHash());
  expect(loaded.access.admits({ ...identity, cookie: "k" })).toBe(false);
});
