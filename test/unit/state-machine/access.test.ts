/** Tests access changes in the state machine: their effect on sessions, their limits and their stored records. */

import { expect, it, vi } from "vitest";
import type { AccessChange } from "../../../src/base/access/model.ts";
import { Permissions } from "../../../src/base/access/permissions.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { Sessions } from "../../../src/state-machine/sessions/sessions.ts";
import { sessionCounts, sharedCounts } from "../../support/counts.ts";
import { change, EVERY_KIND, grant, loginOf, revoke, TOKEN, user } from "../access/changes.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { expectSameRecords } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Driver, story } from "./driver.ts";
import { close, open, subscribe, willOf } from "./session-script.ts";

function driverWith(...changes: AccessChange[]): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 4 }, change(...changes));
  return driver;
}
const identity = loginOf("a");
const stretches = ({ machine }: Driver) =>
  machine.sessions.byNumber(1)?.subscriptions.map(({ since, until, within }) => [since, until, within]);

it("an access change is applied atomically", () => {
  const driver = driverWith(...EVERY_KIND);
  const many = Array.from({ length: limits.grantsPerSubjectMax }, (_, i) => grant("@g", "read", `${i}`));
  expect(driver.result(change(user("a"), grant("a", "read", "#/x")))).toMatchObject({
    code: "invalid_request",
  });
  expect(driver.result(change(user("a"), ...EVERY_KIND))).toMatchObject({ code: "user_exists" });
  expect(driver.result(change(user("a"), ...many))).toMatchObject({ code: "access_full" });
  expect(driver.machine.access.user("a")).toBeUndefined();
});

it("a change to one user visits only that user's sessions, also after a takeover and a restart", () => {
  const driver = driverWith(user("a"), user("b"), user("c"), grant("@users", "read", "x"));
  for (const [clientId, name] of ["1a", "2b", "3a", "4a", "2a", "3c"]) {
    driver.apply(open(`${clientId}`, { identity: loginOf(`${name}`) }));
  }
  const idsOf = (name: string) => driver.machine.sessions.ofUsers([name]).map(({ clientId }) => clientId);
  const expected = (name: string) =>
    driver.machine.sessions.page(0, 9).flatMap((it) => (it.identity.user === name ? it.clientId : []));
  expect(["a", "b", "c"].map(idsOf)).toEqual(["a", "b", "c"].map(expected));
  driver.checkpoint();
  driver.restart();
  expect(["a", "b", "c"].map(idsOf)).toEqual(["a", "b", "c"].map(expected));
  const listed = vi.fn();
  const all = vi.spyOn(Sessions.prototype, "all").mockImplementation(function* () {
    yield listed();
  });
  driver.apply(change(grant("a", "read", "y")), change({ op: "remove-user", name: "a" }));
  all.mockRestore();
  expect([listed.mock.calls, idsOf("a"), expected("a")]).toEqual([[], [], []]);
});

it("a new grant adds topics to an open subscription, and a revocation removes them and closes the connection", () => {
  const driver = driverWith(user("a"), grant("a", "read", "x"));
  driver.apply(open("c", { identity }), subscribe(1, 1, { filter: "#" }), publishOf("x", "m"));
  expect(story(driver.apply(change(grant("@users", "read", "y")), publishOf("x", "m")))).toBe("[x@2]");
  expect(story(driver.apply(change(revoke("a", "read", "x"))))).toBe("session-displaced 1");
  expect(stretches(driver)).toEqual([
    [0, 1, ["x"]],
    [1, 2, ["x", "y"]],
    [2, Infinity, ["y"]],
  ]);
});

it("a returning session's many subscriptions are checked again only if they or its permissions have changed", () => {
  const driver = driverWith(user("a"), grant("a", "read", "x/#"), grant("a", "read", "y"));
  const many = Array.from({ length: 100 }, (_, at) => ({ filter: `x/${at}` }));
  driver.apply(open("c", { identity }), subscribe(1, 1, { filter: "y" }, ...many));
  const checksOfReturn = (): number => {
    const narrow = vi.spyOn(Permissions.prototype, "narrow");
    expect(driver.result(open("c", { identity }))).toMatchObject({ present: true });
    const checks = narrow.mock.calls.length;
    narrow.mockRestore();
    return checks;
  };
  expect([checksOfReturn(), checksOfReturn()]).toEqual([101, 0]);
  driver.apply(subscribe(1, 3, { filter: "x/more" }));
  expect([checksOfReturn(), checksOfReturn()]).toEqual([102, 0]);
  driver.apply(change(revoke("a", "read", "y")));
  expect(driver.machine.sessions.byNumber(1)?.activeSubscription("y", "")?.within).toEqual([]);
});

it("an offline session whose user loses permission leaves its shared subscription, and its delayed will is dropped", () => {
  const driver = driverWith(user("a", "@g"), grant("@g", "read", "x"), grant("@g", "write", "w"));
  driver.apply(
    open("c", { identity, will: willOf("w", { delaySeconds: 1 }) }),
    subscribe(1, 1, { filter: "x", share: "s" }),
    close(1, 1, { withWill: true }),
  );
  expect(driver.machine.shares.size).toBe(1);
  driver.apply(change(user("a")));
  driver.timeMs += 2_000;
  driver.apply({ kind: "tick" });
  expect(driver.machine.shares.size).toBe(0);
  expect(sessionCounts(driver.machine)).toMatchObject({ willsDropped: 1, willsPublished: 0 });
  driver.checkpoint();
  driver.restart();
  driver.apply(change(user("a", "@g")), publishOf("x", "m"));
  expect(sharedCounts(driver.machine)).toMatchObject({ shares: 1, waiting: 1 });
});

it("when a shared subscription's member loses permission, its message goes to another member, even if it reconnects at once", () => {
  const driver = driverWith(user("a"), user("b", "@admins"), grant("a", "read", "x"));
  const share = { filter: "x", share: "s" };
  driver.apply(open("c", { identity }), subscribe(1, 1, share), publishOf("x", "m"));
  driver.apply(open("d", { identity: loginOf("b") }), subscribe(2, 1, share));
  driver.apply(change(revoke("a", "read", "x")), open("c", { identity }));
  expect(driver.machine.sessions.page(0, 2).map(({ shared }) => shared.length)).toEqual([0, 1]);
});

it("a password change closes the user's connection but keeps the session, and removing the user ends the session", () => {
  const driver = driverWith(user("a"), grant("a", "read", "x"));
  driver.apply(open("c", { identity }), subscribe(1, 1, { filter: "x" }));
  expect(story(driver.apply(change({ op: "set-user", name: "a", password: "new" })))).toBe(
    "session-displaced 1",
  );
  expect(driver.result(open("c", { identity }))).toMatchObject({ code: "login_failed" });
  expect(stretches(driver)).toEqual([[0, Infinity, undefined]]);
  driver.apply(change({ op: "remove-user", name: "a" }));
  expect(driver.machine.sessions.byNumber(1)).toBeUndefined();
});

it("a session may hold only a limited number of wildcard filters that each overlap 1,000 of its user's grants", () => {
  const grants = Array.from({ length: 1_000 }, (_, i) =>
    grant("a", "read", `${String(i).padEnd(1_000, "x")}/#`),
  );
  const driver = driverWith(user("a"), ...grants);
  driver.apply(
    open("c", { identity }),
    subscribe(1, 1, ...[1, 2, 3, 4, 5].map((i) => ({ filter: `+/${i}` }))),
  );
  expect(stretches(driver)).toHaveLength(4);
});

it("access records match the golden bytes, and load back into the same state", () => {
  const driver = driverWith(...EVERY_KIND, user("gone"));
  driver.checkpoint();
  driver.apply(publishOf("d/t/x", "m", {}, { retain: true }));
  driver.apply(
    change({ op: "remove-user", name: "gone" }),
    open("c", { identity: TOKEN }),
    subscribe(1, 1, { filter: "#" }),
  );
  driver.checkpoint();
  const golden = [...readGolden("state-v5.txt")].map(([key, value]) => ({ key, value }));
  expectSameRecords(driver.records(), golden);
  const loaded = Machine.load(golden.reverse());
  expect(loaded.stateHash()).toBe(driver.machine.stateHash());
  expect(loaded.sessions.byNumber(1)).toMatchObject({
    identity: TOKEN,
    passes: [{ subscriptions: [{ within: ["d/t/#"] }] }],
  });
  expect(loaded.access.user("zoë")).toMatchObject({ groups: ["@admins", "@g"], revision: 1 });
});
