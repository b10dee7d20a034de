/** Tests how the state machine stores and applies the grants that a token carries. */

import { expect, it } from "vitest";
import type { Identity } from "../../../src/base/access/model.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { change, loginOf } from "../access/changes.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { delayOf } from "./delay-script.ts";
import { Driver, story } from "./driver.ts";
import { close, open, subscribe } from "./session-script.ts";

const TRUST = change({ op: "set-issuer", name: "idp", settings: '{"grantsClaim":"grants"}' });
const tokenFor = (room: string): Identity =>
  loginOf("ana", { by: "token", issuer: "idp", grants: { read: [room], write: [room] } });
/** Marks a command as sent under outdated access rules, so that the state machine checks the permission again. */
const by = (identity: Identity, command: Command): Command => ({
  ...command,
  actor: { revision: 0, identity },
});

function trusting(): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 10 }, TRUST);
  return driver;
}

it("when an issuer has a grants claim, per-user quotas apply even if no permission is stored", () => {
  const driver = trusting();
  expect(driver.machine.access.hasSeveralUsers).toBe(true);
  driver.apply(change({ op: "remove-issuer", name: "idp" }));
  expect(driver.machine.access.hasSeveralUsers).toBe(false);
});

it("after a restart, each session and delayed message of a user still has the grants of its own token", () => {
  const driver = trusting();
  for (const [index, room] of ["a", "b"].entries()) {
    const session = index + 1;
    driver.apply(
      open(room, { identity: tokenFor(room) }),
      subscribe(session, 1, { filter: "#" }),
      close(session, 1),
    );
  }
  expect(driver.result(by(tokenFor("b"), delayOf("a", "k")))).toMatchObject({ code: "not_authorized" });
  driver.apply(by(tokenFor("a"), delayOf("a", "k")));
  driver.checkpoint();
  driver.restart();
  // Any change to the user's stored grants makes the state machine compute each session's permissions again.
  driver.apply(change({ op: "grant", to: "ana", right: "read", filter: "news" }));
  const readable = (session: number) =>
    driver.machine.sessions.byNumber(session)?.subscriptions.at(-1)?.within;
  expect([readable(1), readable(2)]).toEqual([
    ["a", "news"],
    ["b", "news"],
  ]);
  driver.timeMs += 3_600_000;
  expect(story(driver.apply({ kind: "tick" }))).toContain("a@");
});

it("the commands and the session record of a token with grants match the golden bytes", () => {
  const golden = readGolden("token-grants-v10.txt");
  const commands = [TRUST, open("c", { identity: tokenFor("a") })];
  const driver = trusting();
  driver.apply(...commands.slice(1));
  driver.checkpoint();
  const envelope = encodeEnvelope({ origin: "1", incarnation: 2, sequence: 3, timeMs: 4, commands });
  const record = driver.records().find(({ value }) => Buffer.from(value).includes("\x03ana\x03idp"))!;
  expect([envelope, record.value].map((bytes) => Buffer.from(bytes).toString("hex"))).toEqual(
    [inCurrentFormat(golden.get("commands")), ...[...golden.values()].slice(1)].map((bytes) =>
      bytes.toString("hex"),
    ),
  );
  expect(decodeEnvelope(golden.get("commands")!).commands).toEqual(commands);
  expect(Machine.load(driver.records()).sessions.byNumber(1)?.identity).toEqual(tokenFor("a"));
});
