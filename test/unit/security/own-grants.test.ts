/** Tests the format of grants, which a token's claim and a login service's response share. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { OwnGrants } from "../../../src/base/access/model.ts";
import { parseServiceIdentity } from "../../../src/services/security/service/response.ts";
import { bearerOf } from "../../../src/services/security/token-claims.ts";

const SETTINGS = { audience: "broker", algorithms: ["RS256" as const], grantsClaim: "grants" };
const SOURCES: [string, (grants: unknown) => OwnGrants | undefined][] = [
  ["a token", (grants) => bearerOf({ sub: "ana", grants }, SETTINGS).grants],
  ["a login service", (grants) => parseServiceIdentity({ user: "ana", grants }, 0, () => {}).grants],
];

/** Returns strings with all three permissions, whose filters have `bytes` each. */
const strings = (count: number, bytes: number): string[] =>
  Array.from({ length: count }, (_, at) => `read,write,publisher:${String(at).padEnd(bytes, "x")}`);

describe.each(SOURCES)("the grants from %s", (_source, parse) => {
  it.each<[unknown, Partial<OwnGrants>]>([
    [["read,write,publisher:b/7/#"], { read: ["b/7/#"], write: ["b/7/#"], publisher: ["b/7/#"] }],
    ["write:a", { write: ["a"] }],
    [["write, read :a"], { read: ["a"], write: ["a"] }],
    [
      ["read,read:a", { right: "read", filter: "a" }, { right: "write", filter: "b" }],
      { read: ["a"], write: ["b"] },
    ],
    [["read:mac/00:1a:2b/52.5,13.4"], { read: ["mac/00:1a:2b/52.5,13.4"] }],
    [["read::"], { read: [":"] }],
    [["read:a,write:b"], { read: ["a,write:b"] }],
    [["read:$SYS/#", "write:%u/sala de estar"], { read: ["$SYS/#"], write: ["%u/sala de estar"] }],
    [[{ right: "read", filter: " a" }], { read: [" a"] }],
    ["", {}],
    [[], {}],
    [null, {}],
    [undefined, {}],
  ])("can be %j", (grants, expected) => expect(parse(grants)).toEqual({ read: [], write: [], ...expected }));

  it.each<[unknown, string]>([
    ["secret/#", "grants.0 must be permissions, a colon and a topic filter, such as"],
    [["read:a", ""], "grants.1 must be permissions, a colon"],
    [["secret:a"], 'grants.0 must have "read", "write" or "publisher" before the colon'],
    [[":secret"], "before the colon"],
    [["read,:secret"], "before the colon"],
    [["READ:secret"], "before the colon"],
    [["read write:secret"], "separate several with commas"],
    [["read:"], "grants.0 must have one topic filter after the colon"],
    [["read:secret\u0000"], "one topic filter"],
    ["read:secret/# write:b/#", "for several, send a list of strings"],
    [["read: secret"], "grants.0 has a space after the colon; remove it"],
    [JSON.stringify(["read:secret"]), "is JSON inside a string; send the list itself"],
    [[JSON.stringify({ right: "read", filter: "secret" })], "is JSON inside a string"],
    [{ right: "read", filter: "secret" }, "grants must be a list of strings such as"],
    [[["read:secret"]], "grants.0 must have only right and filter"],
    [[null], "grants.0 must have only right and filter"],
    [[{ right: "read,write", filter: "secret" }], 'grants.0.right must be "read"'],
  ])("cannot be %j, and the error does not quote them", (grants, cause) => {
    expect(() => parse(grants)).toThrow(cause);
    expect(() => parse(grants)).not.toThrow("secret");
  });

  it("count a string once against both limits", () => {
    const grants = parse(strings(256, 64));
    expect([grants?.read.length, grants?.write.length, grants?.publisher?.length]).toEqual([256, 256, 256]);
    expect(() => parse(strings(257, 4))).toThrow("more than 256 entries");
    expect(() => parse([...strings(255, 64), ...strings(1, 65)])).toThrow("more than 16384 bytes");
  });

  it("give the same permissions as a string and as objects, whatever text is in the filter", async () => {
    const rights = fc.shuffledSubarray(["read", "write", "publisher"], { minLength: 1 });
    const text = fc.string({ unit: fc.constantFrom(":", ",", " ", "/", "é", "[", "write", "%u") });
    await fc.assert(
      fc.property(rights, text, (names, room) => {
        const filter = `rooms/${room}`;
        const objects = names.map((right) => ({ right, filter }));
        expect(parse([`${names.join()}:${filter}`])).toEqual(parse(objects));
      }),
    );
  });
});

it("several grants in one string cause a warning, and a colon or comma alone does not", () => {
  const warningsOf = (grants: string): string[] => {
    const warnings: string[] = [];
    parseServiceIdentity({ user: "ana", grants }, 0, (warning) => warnings.push(warning));
    return warnings;
  };
  for (const joined of ["read:a write:b", "read:a,read,write:b", "read:a;publisher:b"])
    expect(warningsOf(joined)).toEqual([expect.stringContaining("send several as a list")]);
  expect(warningsOf("read,write:spread:1,2")).toEqual([]);
});
