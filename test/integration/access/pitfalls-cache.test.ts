/** Tests that the cache of permission checks always gives the same result as an uncached check, even for names that look alike. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type AccessChange, ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.ts";
import { AccessRules } from "../../../src/base/access/rules.ts";

/** Names that collide when they are concatenated, or differ only in case. */
const USERS = ["a", "A", "a:b", "ab"];
const IDS = ["", "b", "B", ":b", "@g"];
const GROUPS = [[], ["@g"], ["@g", "@h"], ["@g,@h"], ["@g@h"]];
const TOPICS = ["a", "A", "b", "B", "a/b", "ab", "a:b", "a/+", "#"];
const RIGHTS = ["read", "write"] as const;

/** The initial access rules. They contain enough filters to make the permission check cache its results by topic. */
const BASE: readonly AccessChange[] = [
  { op: "set-issuer", name: "idp", settings: "{}" },
  ...RIGHTS.flatMap((right) =>
    [..."12345"].map((filter) => ({ op: "grant", to: "@users", right, filter }) as const),
  ),
];

const change = fc.record({
  op: fc.constantFrom("grant", "grant", "revoke"),
  to: fc.constantFrom("a", "@users", "@g", "@h"),
  right: fc.constantFrom(...RIGHTS),
  filter: fc.constantFrom("%u", "%c", "%u/%c", "a/#"),
});
const question = fc.record({
  user: fc.constantFrom(...USERS),
  groups: fc.constantFrom(...GROUPS),
  clientId: fc.constantFrom(...IDS),
  topic: fc.constantFrom(...TOPICS),
  asks: fc.constantFrom("mayRead", "mayWrite", "within"),
});
const steps = fc.array(fc.tuple(change, fc.array(question, { minLength: 30, maxLength: 30 })), {
  minLength: 4,
});

function rulesOf(changes: readonly AccessChange[]): AccessRules {
  const rules = new AccessRules();
  rules.advance(changes);
  return rules;
}

test("after random grants and revocations, a cached permission check equals an uncached one", async () => {
  const property = fc.property(steps, (all) => {
    const changes = [...BASE];
    const used = rulesOf(changes);
    for (const [one, questions] of all) {
      changes.push(one);
      used.advance([one]);
      for (const { user, groups, clientId, topic, asks } of questions) {
        const login: Identity = { ...ANONYMOUS_IDENTITY, by: "token", issuer: "idp", user, groups };
        const answerOf = (rules: AccessRules): unknown => rules.permissionsOf(login, clientId)[asks](topic);
        expect(answerOf(used)).toEqual(answerOf(rulesOf(changes)));
      }
    }
  });
  await fc.assert(property, { numRuns: 15, seed: 1 });
});
