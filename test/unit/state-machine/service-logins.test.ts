/** Tests identities from a login service in the state machine: their grants apply wherever a permission is checked again. */

import { expect, it } from "vitest";
import type { Identity } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { sessionCounts } from "../../support/counts.ts";
import { change, grant, loginOf, user } from "../access/changes.ts";
import { encodeEnvelope, publishOf } from "../commands/arbitrary-command.ts";
import { expectSameRecords, inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { delayOf } from "./delay-script.ts";
import { Driver, story } from "./driver.ts";
import { close, open, subscribe, willOf } from "./session-script.ts";
import { presenceOf } from "./user-script.ts";

const USE = change({ op: "use-login-service" });
const BLOCK = change({ op: "set-user", name: "ana", blocked: true });
const answered = (read: string[], write: string[] = [], groups: string[] = []): Identity =>
  loginOf("ana", { by: "service", groups, grants: { read, write } });
const ANA = answered(["in/%u/#"], ["out/%u"], ["@g"]);
/** Marks a command as sent by `identity` under outdated access rules, so that the state machine checks the permission again. */
const by = (identity: Identity, command: Command): Command => ({
  ...command,
  actor: { revision: 0, identity },
});
const OPENING = [USE, open("c", { identity: ANA }), by(ANA, { kind: "delete-topic", topic: "a" })];

function served(): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 7 }, USE);
  return driver;
}

it("until a login service is in use, its identities have no permissions", () => {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
  expect(driver.machine.access).toMatchObject({ isClosed: false, usesLoginService: false });
  expect(driver.machine.access.admits(ANA)).toBe(false);
  expect(driver.machine.access.permissionsOf(ANA, "").read).toEqual([]);
});

it("with a login service, clients must authenticate, and the first stored user does not become an administrator", () => {
  const driver = served();
  expect(driver.result(open("c"))).toMatchObject({ code: "login_required" });
  expect(driver.machine.access.hasSeveralUsers).toBe(true);
  driver.apply(change({ op: "add-user", name: "bo", password: "h", groups: [], blocked: false }));
  expect(driver.machine.access.user("bo")?.groups).toEqual([]);
});

it("a login service's grants add to the stored grants for that login only, and cannot make it an administrator", () => {
  const driver = served();
  driver.apply(change(grant("@g", "read", "news"), { op: "set-user", name: "ana", groups: ["@admins"] }));
  const { access } = driver.machine;
  expect(access.permissionsOf(ANA, "")).toMatchObject({ read: ["in/ana/#", "news"], write: ["out/ana"] });
  expect(access.permissionsOf(answered([], [], ["@g"]), "")).toMatchObject({ read: ["news"], write: [] });
  expect(access.permissionsOf(answered([], [], ["@admins"]), "").isAdmin).toBe(false);
  expect(["x", "y"].map((id) => access.permissionsOf(answered(["d/%c"]), id).read)).toEqual([
    ["d/x"],
    ["d/y"],
  ]);
  driver.apply(change(user("ana")));
  expect(access.admits({ ...ANA, revision: access.revision })).toBe(false);
});

it("publishes, presences and delayed messages are authorized again with the login service's grants", () => {
  const driver = served();
  for (const commandOf of [
    (topic: string) => publishOf(topic, "m"),
    (topic: string) => presenceOf(topic, 1),
  ]) {
    expect(driver.result(by(ANA, commandOf("out/ana"))).kind).not.toBe("failed");
    expect(driver.result(by(ANA, commandOf("out/rui")))).toMatchObject({ code: "not_authorized" });
  }
  driver.apply(by(ANA, delayOf("out/ana", "k")));
  driver.checkpoint();
  driver.restart();
  driver.timeMs += 3_600_000;
  expect(story(driver.apply({ kind: "tick" }))).toContain("out/ana@");
  driver.apply(BLOCK);
  expect(driver.result(by(ANA, publishOf("out/ana", "m")))).toMatchObject({ code: "login_failed" });
});

it("a persistent session keeps its grants across restarts and access changes, until its next login", () => {
  const driver = served();
  driver.apply(
    open("c", { identity: ANA, will: willOf("out/ana", { delaySeconds: 1 }) }),
    subscribe(1, 1, { filter: "#" }, { filter: "in/ana/jobs", share: "s" }),
    close(1, 1, { withWill: true }),
  );
  driver.checkpoint();
  driver.restart();
  driver.apply(change(grant("@users", "write", "other")));
  driver.timeMs += 2_000;
  driver.apply({ kind: "tick" });
  expect(sessionCounts(driver.machine)).toMatchObject({ willsDropped: 0, willsPublished: 1 });
  expect(driver.machine.shares.size).toBe(1);
  driver.apply(open("c", { identity: answered(["else"]) }));
  expect(driver.machine.shares.size).toBe(0);
  const wide = driver.machine.sessions.byNumber(1)?.subscriptions.filter(({ filter }) => filter === "#");
  expect(wide?.at(-1)?.within).toEqual(["else"]);
  expect(story(driver.apply(BLOCK))).toBe("session-displaced 1");
});

it("a session's grants from a login service count towards its memory", () => {
  const { machine } = served();
  const many = answered(Array.from({ length: 200 }, (_, nth) => `devices/${nth}/`.padEnd(50, "x")));
  const bytesOf = (identity: Identity) => machine.needsOf(open("c", { identity })).memory?.bytes ?? 0;
  expect(bytesOf(many) - bytesOf(answered([]))).toBeGreaterThan(200 * 50);
});

it("the commands and records of a login service match the golden bytes", () => {
  const golden = readGolden("service-logins-v7.txt");
  const head = { origin: "1", incarnation: 2, sequence: 3, timeMs: 4 };
  const driver = served();
  driver.apply(open("c", { identity: ANA }));
  driver.checkpoint();
  const records = [...golden].filter(([name]) => name.startsWith("record:"));
  expectSameRecords(
    driver.records(),
    records.map(([name, value]) => ({ key: name.replace("record:", ""), value })),
  );
  for (const command of OPENING) {
    expect(Buffer.from(encodeEnvelope({ ...head, commands: [command] }))).toEqual(
      inCurrentFormat(golden.get(command.kind)),
    );
    expect(golden.get(command.kind)![0]).toBe(7);
    expect(decodeEnvelope(golden.get(command.kind)!).commands).toEqual([command]);
  }
  const loaded = Machine.load(driver.records());
  expect(loaded.stateHash()).toBe(driver.machine.stateHash());
  expect(loaded.sessions.byNumber(1)?.identity).toEqual(ANA);
  expect(loaded.access).toMatchObject({ isClosed: true, usesLoginService: true });
});
