/** Tests a token issuer's `adminGroup` setting: a user whose token lists that group is an administrator. */

import { expect, it } from "vitest";
import type { AccessChange, Identity } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { change, loginOf, user } from "../access/changes.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { delayOf } from "./delay-script.ts";
import { Driver, story } from "./driver.ts";
import { close, open, subscribe } from "./session-script.ts";

const issuer = (name: string, adminGroup?: string): AccessChange => ({
  op: "set-issuer",
  name,
  settings: JSON.stringify({ adminGroup }),
});
const MAP = change(issuer("idp", "@ops"));
const ANA = loginOf("ana", { by: "token", issuer: "idp", groups: ["@ops"] });
/** Marks a command as sent by `identity` under outdated access rules, so that the state machine checks the permission again. */
const by = (identity: Identity, command: Command): Command => ({
  ...command,
  actor: { revision: 0, identity },
});

function mapped(): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 8 }, MAP);
  return driver;
}

it("a token issuer whose settings name no admin group is accepted, and makes no administrators", () => {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: OLDEST_SERVING_VERSION });
  for (const settings of ["{}", "null", "no JSON", '{"adminGroup":1}'])
    expect(driver.result(change({ op: "set-issuer", name: "idp", settings })).kind).toBe("done");
  expect(driver.machine.access.adminGroups.size).toBe(0);
});

it("the admin group applies only to an unblocked user whose token from that issuer lists the group", () => {
  const driver = mapped();
  const joined: AccessChange = { op: "set-user", name: "bo", groups: ["@ops", "@admins"] };
  driver.apply(change(issuer("other"), joined, user("root", "@admins"), user("pat", "@ops")));
  const isAdmin = (more: Partial<Identity>) =>
    driver.machine.access.permissionsOf({ ...ANA, ...more }, "").isAdmin;
  expect(isAdmin({})).toBe(true);
  for (const more of [
    { issuer: "other" },
    { groups: ["@admins"] },
    { groups: ["@Ops"] },
    { by: "certificate" },
    { user: "bo", groups: [] },
    { user: "root" },
    { user: "pat", by: "password" },
  ] satisfies Partial<Identity>[])
    expect(isAdmin(more), JSON.stringify(more)).toBe(false);
  driver.apply(change({ op: "set-user", name: "ana", blocked: true }));
  expect(isAdmin({})).toBe(false);
});

it("when a token issuer has an admin group, per-user quotas apply even if no permission has been granted", () => {
  expect(mapped().machine.access.hasSeveralUsers).toBe(true);
});

it.each([
  ["without the option", [issuer("idp")]],
  ["with another group", [issuer("idp", "@sre")]],
  ["removed and added again", [{ op: "remove-issuer", name: "idp" }, issuer("idp")]],
] satisfies [string, AccessChange[]][])(
  "when a token issuer is set up %s, its former administrators lose their rights, also in sessions and delayed messages",
  (_, changes) => {
    const driver = mapped();
    driver.apply(open("c", { identity: ANA }), subscribe(1, 1, { filter: "#" }), close(1, 1));
    expect(driver.result(by(ANA, delayOf("later", "k"))).kind).not.toBe("failed");
    expect(driver.result(by(ANA, change(user("rui")))).kind).toBe("done");
    driver.checkpoint();
    driver.restart();
    const readable = () => driver.machine.sessions.byNumber(1)?.subscriptions.at(-1)?.within;
    expect(readable()).toBeUndefined();

    driver.apply(change(...changes));
    expect(readable()).toEqual([]);
    expect(driver.result(by(ANA, change(user("eve"))))).toMatchObject({ code: "login_failed" });
    driver.timeMs += 3_600_000;
    expect(story(driver.apply({ kind: "tick" }))).not.toContain("later@");
  },
);

it("the command and the record of an admin group match the golden bytes", () => {
  const golden = readGolden("admin-groups-v8.txt");
  const driver = mapped();
  driver.checkpoint();
  const envelope = encodeEnvelope({ origin: "1", incarnation: 2, sequence: 3, timeMs: 4, commands: [MAP] });
  const record = driver.records().find(({ key }) => key === "a/i/idp")!;
  expect([envelope, record.value].map((bytes) => Buffer.from(bytes).toString("hex"))).toEqual(
    [inCurrentFormat(golden.get("change-access")), golden.get("record:a/i/idp")!].map((bytes) =>
      bytes.toString("hex"),
    ),
  );
  expect(decodeEnvelope(golden.get("change-access")!).commands).toEqual([MAP]);
  expect(Machine.load(driver.records()).access.permissionsOf(ANA, "").isAdmin).toBe(true);
});
