/** Tests the translation of mosquitto's deny lines into deny rules, with a model of mosquitto's ACL check. */
import { expect, it } from "vitest";
import { ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { AccessRules } from "../../../src/base/access/rules.ts";
import type { DenyTarget } from "../../../src/services/security/mosquitto-acl-deny.ts";
import { importOfMosquitto } from "../../../src/services/security/mosquitto-files.ts";
import { sample } from "../../support/effort.ts";
import {
  type AclClient,
  type AclFile,
  aclFileOf,
  applies,
  isLossReported,
  TOPICS,
  VERSION_TOPIC,
} from "../../support/mosquitto-acl.ts";

function imported(
  acl: string,
  users: readonly string[],
  anonymous = false,
  target: Partial<DenyTarget> = {},
) {
  const deny = { admins: new Set<string>(), denials: [], sharedGrants: [], ...target };
  const result = importOfMosquitto(
    { acl, anonymous },
    { hasGrants: false, users, deny, entriesMax: 200_000 },
  );
  const words = result.changes.flatMap((one) =>
    "filter" in one ? `${one.op} ${one.to} ${one.right} ${one.filter}` : [],
  );
  return { ...result, words };
}

it.each<[string, string, string[], [number, string][]]>([
  [
    "a topic deny applies to its user",
    "user a\ntopic read x/#\ntopic deny x/1",
    ["grant a read x/#", "deny a read x/1", "deny a write x/1"],
    [],
  ],
  [
    "a pattern deny applies to all users",
    "pattern read d/%u/#\npattern deny d/%u/key",
    ["grant @users read d/%u/#", "deny @users read d/%u/key"],
    [],
  ],
  [
    "a topic line beats a pattern deny",
    "pattern read d/#\npattern deny d/key\nuser a\ntopic read #",
    ["grant a read #", "grant a read d/#", "deny b read d/key", "grant b read d/#"],
    [[1, 'a deny rule for line 2 would also restrict what line 4 allows "a"']],
  ],
  [
    "a pattern deny is narrowed to its pattern if that avoids a topic line",
    "pattern read d/#\npattern deny +/key\nuser a\ntopic read e/#",
    ["grant a read e/#", "grant @users read d/#", "deny @users read d/key"],
    [],
  ],
  [
    "a topic line within a pattern deny costs its user the pattern",
    "pattern read #\npattern deny d/#\nuser a\ntopic read d/1",
    ["grant a read d/1", "deny b read d/#", "grant b read #"],
    [
      [1, "by name"],
      [1, 'left out for "a", because line 4 makes an exception to the deny in line 2'],
    ],
  ],
  [
    "a pattern deny restricts only patterns",
    "pattern deny #\nuser a\ntopic read x",
    ["grant a read x"],
    [[1, "no deny rule was made"]],
  ],
  [
    "a pattern deny can cancel a pattern",
    "pattern deny #\npattern read x/%c",
    [],
    [[2, "the deny in line 1 wins"]],
  ],
  [
    "a name with a wildcard gets no pattern",
    "user e+\npattern read n",
    ["grant @users read n", "deny e+ read n"],
    [],
  ],
  [
    "%c is filled in only for plain client ids",
    "pattern read d/%c/#\npattern deny d/%c/key",
    ["grant @users read d/%c/#", "deny @users read d/%c/key"],
    [
      [1, "a client id with /"],
      [2, 'all of "d/#" is denied'],
    ],
  ],
  [
    "# does not deny $SYS",
    "user a\ntopic read $SYS/#\ntopic deny #\ntopic deny $own/#",
    ["grant a read $SYS/broker/#", "deny a read #", "deny a write #"],
    [],
  ],
])("%s", (_name, acl, words, differences) => {
  expect(imported(acl, ["b"])).toMatchObject({
    words,
    differences: differences.map(([line, text]) => ({ line, detail: expect.stringContaining(text) })),
  });
});

it("a pattern deny with %u does not apply to anonymous clients", () => {
  expect(imported("pattern read d/#\npattern deny d/%u", [], true).words).toEqual([
    "grant @users read d/#",
    "deny @users read d/%u",
    "grant @anonymous read d/#",
  ]);
});

it("the topic lines of an administrator do not keep a pattern from being granted to all users", () => {
  const acl = "pattern read d/#\npattern deny d/key\nuser a\ntopic read #";
  expect(imported(acl, ["b"], false, { admins: new Set(["a"]) })).toMatchObject({
    words: ["grant a read #", "grant @users read d/#", "deny @users read d/key"],
    differences: [],
  });
});

it("the import reports a grant of the cluster that a pattern deny does not restrict", () => {
  const sharedGrants = [{ to: "@users", right: "read", filter: "d/#" } as const];
  const details = (acl: string): string[] =>
    imported(acl, [], false, { sharedGrants }).differences.map(({ detail }) => detail);
  expect(details("pattern read d/#\npattern deny d/key")).toEqual([]);
  expect(details("pattern read d/#\npattern deny d/key\nuser a\ntopic read #")).toEqual([
    expect.stringContaining("by name"),
    expect.stringContaining('already has a grant to @users on read "d/#"'),
  ]);
});

it("the import names the line at which a user has too many deny rules", () => {
  const lines = Array.from({ length: 501 }, (_, at) => `topic deny b${at}`);
  expect(() => imported(`user a\n${lines.join("\n")}`, [])).toThrow(
    'line 502: "a" needs more than 1000 deny rules',
  );
});

it("10,000 users with three pattern denies need six deny rules, or six each if a topic line overrides them", () => {
  const users = Array.from(
    { length: 10_000 },
    (_, at) => `user dev${at}\ntopic read fleet/${at}/#\ntopic write logs/${at}\ntopic news\n`,
  );
  const acl = `${users.join("")}pattern d/%u/#\npattern read all/#\npattern deny d/%u/key\npattern deny d/+/config\npattern deny d/%u/firmware/#\n`;
  const denyRules = (text: string): number =>
    imported(text, []).changes.filter(({ op }) => op === "deny").length;
  expect([denyRules(acl), denyRules(`${acl}user backend\ntopic #\n`)]).toEqual([6, 60_000]);
});

/** A model of mosquitto's ACL check. test/integration/mosquitto-import/acl.test.ts compares with the real program. */
function mosquittoAllows({ lines }: AclFile, client: AclClient, right: string, topic: string): boolean {
  for (const of of [client.user, null]) {
    const matching = lines.filter((line) => line.of === of && applies(line, client, topic));
    if (matching.some(({ access }) => access === "deny")) return false;
    if (matching.some(({ access }) => access.includes(right))) return true;
  }
  return false;
}

it("an ACL imported with deny rules never allows more than mosquitto does, and less only as reported", () => {
  const first = Number(process.env["TEST_SEED"] || 1);
  for (let seed = first; seed < first + sample(200, 20_000); seed += 1) {
    const file = aclFileOf(seed);
    const { changes, differences } = imported(file.text, file.users, file.isAnonymous);
    const rules = new AccessRules();
    rules.advance(changes);
    const wrong = file.clients.flatMap((client) => {
      const identity: Identity = {
        ...ANONYMOUS_IDENTITY,
        by: client.user ? "certificate" : "none",
        user: client.user,
      };
      const permissions = rules.permissionsOf(identity, client.id);
      return (["read", "write"] as const).flatMap((right) =>
        (right === "read" ? [...TOPICS, VERSION_TOPIC] : TOPICS).flatMap((topic) => {
          const isAllowed = right === "read" ? permissions.mayRead(topic) : permissions.mayWrite(topic);
          if (isAllowed === mosquittoAllows(file, client, right, topic)) return [];
          if (!isAllowed && isLossReported(file, differences, client, right, topic)) return [];
          return `${JSON.stringify(client)} ${isAllowed ? "may" : "may not"} ${right} ${topic}`;
        }),
      );
    });
    expect(wrong, `seed ${seed}:\n${file.text}${JSON.stringify(differences, null, 2)}`).toEqual([]);
  }
});

it("the import refuses a file with too many pairs of rules to compare", () => {
  const lines = Array.from({ length: 1_001 }, (_, at) => `pattern read a${at}\npattern deny b${at}`);
  expect(() => imported(lines.join("\n"), ["a"])).toThrow("too many deny lines");
});

it("for a line that it leaves out, the import suggests a narrower and a wider grant", () => {
  const acl = "pattern home/#\npattern deny home/safe/#\nuser a\ntopic home/safe/door";
  const grant = { to: "a", rights: ["read", "write"] };
  expect(imported(acl, ["a"]).differences.flatMap(({ offers }) => offers)).toEqual([
    { ...grant, filter: "home/NAME/#", effect: expect.stringContaining('other than "safe"') },
    { ...grant, filter: "home/#", effect: expect.stringContaining("more than mosquitto") },
  ]);
});
