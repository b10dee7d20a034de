/** Tests what the access rules allow for a given set of users and grants. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { covers, expand, overlap } from "../../../src/base/access/filters.ts";
import { type AccessChange, ANONYMOUS_IDENTITY, OPEN_IDENTITY } from "../../../src/base/access/model.ts";
import { Permissions } from "../../../src/base/access/permissions.ts";
import { AccessRules } from "../../../src/base/access/rules.ts";
import { filterMatches, isTopicFilter } from "../../../src/base/topic-names/topic-name.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { EVERY_KIND, grant, limit, loginOf, TOKEN, user } from "./changes.ts";

function rulesOf(...changes: AccessChange[]): AccessRules {
  const rules = new AccessRules();
  rules.advance(changes);
  return rules;
}

const nameOf = (...levels: string[]) =>
  fc
    .array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 })
    .map((it) => it.join("/"))
    .filter(isTopicFilter);
const anyFilter = nameOf("a", "b", "", "$SYS", "+", "#");

it("a filter narrowed to a user's grants matches exactly the topics that both the filter and a grant match", async () => {
  const topics = await fc.sample(nameOf("a", "b", "c", "", "$SYS"), { seed: 1, numRuns: 300 });
  const holds = (granted: string[], filter: string) => {
    const narrowed = new FilterSet([new Permissions(granted, []).narrow({ filter, qos: 0 as const })]);
    return topics.every(
      (topic) =>
        narrowed.matches(topic) ===
        (filterMatches(filter, topic) && granted.some((it) => filterMatches(it, topic))),
    );
  };
  await fc.assert(fc.property(fc.array(anyFilter, { maxLength: 6 }), anyFilter, holds), {
    seed: 1,
    numRuns: 2_000,
  });
});

it.each([
  ["d/%u/%c", "u", "c", "d/u/c"],
  ["d/%u", "%c", "c", "d/%c"],
  ["d/%u", "$&", "c", "d/$&"],
  ["100%/%%u", "u", "c", "100%/%u"],
  ["d/%u", "u", "#", "d/u"],
  ["%c/#", "u", "$SYS", null],
  ["d/%u", "", "c", null],
  ["d/%c", "u", "a/b", null],
])(
  "the grant pattern %s, for user %j and client id %j, expands to %s",
  (filter, name, clientId, expanded) => {
    expect(expand(filter, name, clientId)).toBe(expanded);
  },
);

it("only the first user ever added joins @admins, even after all users have been removed", () => {
  const add = (name: string): AccessChange => ({
    op: "add-user",
    name,
    password: "h",
    groups: [],
    blocked: false,
  });
  const rules = rulesOf(add("a"));
  expect(rules.permissionsOf(loginOf("a"), "").isAdmin).toBe(true);
  rules.advance([{ op: "remove-user", name: "a" }]);
  expect([OPEN_IDENTITY, ANONYMOUS_IDENTITY, loginOf("a")].map((it) => rules.admits(it))).toEqual([
    false,
    false,
    false,
  ]);
  rules.advance([add("a")]);
  expect(rules.user("a")?.groups).toEqual([]);
  expect(rules.admits(loginOf("a"))).toBe(false);
});

it("a token cannot make its bearer an administrator or impersonate a password user", () => {
  const rules = rulesOf(...EVERY_KIND, { op: "set-user", name: "t", groups: ["@admins"] });
  expect(rules.subjectsOf({ ...TOKEN, groups: ["@admins", "zoë", "@anonymous", "@g"] })).toEqual([
    "t",
    "@everyone",
    "@users",
    "@g",
  ]);
  for (const name of ["zoë", "b", "@admins", ""]) expect(rules.admits({ ...TOKEN, user: name })).toBe(false);
  rules.advance([{ op: "set-issuer", name: "i", settings: "[]" }]);
  expect([1, 2].map((revision) => rules.admits({ ...TOKEN, revision }))).toEqual([false, true]);
});

it("a grant to @anonymous does not apply to authenticated users", () => {
  const rules = rulesOf(user("a"), grant("@anonymous", "read", "x"));
  expect([ANONYMOUS_IDENTITY, loginOf("a")].map((it) => rules.permissionsOf(it, "").read)).toEqual([
    ["x"],
    [],
  ]);
});

it("a user's own limit takes precedence, and otherwise the highest group limit applies", () => {
  const rules = rulesOf(
    user("a", "@g"),
    limit("a", { connections: 1 }),
    limit("@g", { connections: 5, subscriptions: 7 }),
    limit("@users", { subscriptions: 3 }),
  );
  expect(rules.permissionsOf(loginOf("a"), "").limits).toEqual({
    connections: 1,
    subscriptions: 7,
    publishesPerSecond: 0,
    bytesPerSecond: 0,
  });
});

it("filter A covers filter B exactly when the overlap of A and B equals B", () => {
  const levels = ["a", "ab", "", "+", "#", "$a"];
  const longer = (names: string[]) => names.flatMap((name) => levels.map((level) => `${name}/${level}`));
  const filters = [...levels, ...longer(levels), ...longer(longer(levels))].filter(isTopicFilter);
  const wrong = filters.flatMap((outer) =>
    filters.flatMap((inner) =>
      covers(outer, inner) === (overlap(outer, inner) === inner) ? [] : `${outer} ${inner}`,
    ),
  );
  expect([filters.length, wrong]).toEqual([185, []]);
});
