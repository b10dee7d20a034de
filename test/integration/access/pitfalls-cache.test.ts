/** Cache keys must not collide: after any changes and questions, a remembered answer equals that of rules that were never asked before. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { type AccessChange, ANONYMOUS_IDENTITY, type Identity } from "../../../src/base/access/model.js";
import { AccessRules } from "../../../src/base/access/rules.js";

/** Names that run together when they are joined, or differ only in case. */
const USERS = ["a", "A", "a:b", "ab"];
const IDS = ["", "b", "B", ":b", "@g"];
const GROUPS = [[], ["@g"], ["@g", "@h"], ["@g,@h"], ["@g@h"]];
const TOPICS = ["a", "A", "b", "B", "a/b", "ab", "a:b", "a/+", "#"];
const RIGHTS = ["read", "write"] as const;

/** With enough filters that answers are remembered by topic. */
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

test("a remembered answer equals a fresh one", () => {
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
  fc.assert(property, { numRuns: 15, seed: 1 });
});
