import { expect, it } from "vitest";
import { importOfMosquitto, type MosquittoFiles } from "../../../src/services/security/mosquitto-files.ts";
import { HASHES, user } from "./support.ts";

const HASH = HASHES["2.0"];
const passwords = `a:${HASH}\n`;

const changesOfMosquitto = (files: MosquittoFiles, hasGrants = false) =>
  importOfMosquitto(files, {
    hasGrants,
    users: [],
    deny: { admins: new Set(), denials: [], sharedGrants: [] },
    entriesMax: 100,
  }).changes;

it("a password file may have a byte-order mark, CRLF, comments and extra spaces", () => {
  const text = `\ufeff# devices\r\n\r\n zoë b : ${HASH} \r\nc:${HASH}:note`;
  expect(changesOfMosquitto({ passwords: text }, true)).toEqual([user("zoë b", HASH), user("c", HASH)]);
});

it.each<[MosquittoFiles, string[]]>([
  [
    { acl: "user a b\n  topic  read  c  d \ntopic e\ntopic read e" },
    ["a b|read|c  d", "a b|read|e", "a b|write|e"],
  ],
  [
    { acl: "user a\ntopic read %u/5%\npattern write %u/5%/%%c" },
    ["a|read|%%u/5%%", "@users|write|%u/5%%/%%%c"],
  ],
  [{ acl: "topic read a\npattern read b" }, ["@users|read|b"]],
  [{ acl: "topic read a\npattern read b", anonymous: true }, ["@anonymous|read|a", "@everyone|read|b"]],
  [
    { acl: "user a\ntopic $SYS/#\ntopic read $share/g/x\npattern write $SYS/broker/connection/%c/state" },
    [
      "a|read|$SYS/broker/#",
      "a|write|$SYS/broker/connection/+/state",
      "@users|write|$SYS/broker/connection/%c/state",
    ],
  ],
  [{ acl: "User a\nTOPIC Read B" }, ["a|read|B"]],
  [{ passwords }, ["@users|read|#", "@users|write|#", "@users|read|$SYS/broker/#"]],
])("mosquitto files are converted to the expected grants (case %#)", (files, expected) => {
  const grants = changesOfMosquitto(files).flatMap((one) =>
    one.op === "grant" ? `${one.to}|${one.right}|${one.filter}` : [],
  );
  expect(grants).toEqual(expected);
});

it.each<[MosquittoFiles, string | RegExp]>([
  [{ anonymous: true }, "give a password file"],
  [{ passwords: "" }, "the password file is empty"],
  [{ passwords, acl: "" }, "the ACL file is empty"],
  [{ passwords, acl: "# rules\n" }, "the ACL file is empty"],
  [{ passwords: `${passwords}b` }, "password file, line 2: expected NAME:HASH"],
  [{ passwords: passwords.slice(0, -9) }, "line 1: the hash is cut short"],
  [{ passwords: passwords + passwords }, "line 2: the same user is in line 1"],
  [{ passwords: "a:hunter2" }, /^(?!.*hunter2).*mosquitto_passwd -U/],
  [{ passwords: `zo\ufffd:${HASH}` }, "not UTF-8"],
  [{ acl: "user a\n\ntopic deny" }, "ACL file, line 3: the topic is missing"],
  [{ acl: passwords }, "this is a line of a password file"],
  [{ passwords: "user a" }, "this is a line of an ACL file"],
  [{ passwords: `a:${HASH} # note` }, "a comment needs a line of its own"],
  [{ passwords: `"a":"${HASH}"` }, "have no quotes"],
  [{ acl: 'topic read "a/#"' }, "have no quotes"],
  [{ acl: "topic a # note" }, "a comment needs a line of its own"],
  [{ acl: "u\0s\0e\0r\0" }, "the ACL file is not UTF-8"],
  [{ acl: "\n".repeat(401) }, "more than 400 lines"],
  [
    { acl: Array.from({ length: 51 }, (_, at) => `pattern ${at}`).join("\n") },
    "more than 100 users and grants",
  ],
  [{ acl: "user @everyone\ntopic #" }, "line 1: the user's name"],
  [{ acl: "user" }, "line 1: the user's name"],
  [{ acl: "topic read" }, "the topic is missing"],
  [{ acl: "topic\u00a0deny a" }, "line 1: it has a no-break"],
  [{ acl: "topic a b" }, "expected read, write, readwrite or deny"],
  [{ acl: "topic read a # note" }, "filter is not valid"],
  [{ acl: "top\n".repeat(12) }, /line 10: expected user, topic or pattern; and 2 more$/],
])(
  "invalid input rejects the whole import, with an error that names the cause (case %#)",
  (files, message) => {
    expect(() => changesOfMosquitto(files)).toThrow(message);
  },
);
