/** Tests which topics deny rules take away, against a plain statement of the rules. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { deliversTopic } from "../../../src/base/access/filters.ts";
import { type AccessChange, ANONYMOUS_IDENTITY } from "../../../src/base/access/model.ts";
import { isSubscriptionDenied } from "../../../src/base/access/permissions.ts";
import { AccessRules } from "../../../src/base/access/rules.ts";
import { filterMatches, isTopicFilter } from "../../../src/base/topic-names/topic-name.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { deny, grant, loginOf, undeny, user } from "./changes.ts";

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
const filters = fc.array(anyFilter, { maxLength: 6 });
const TOPICS = [...new Set(await fc.sample(nameOf("a", "b", "c", "", "$SYS"), { seed: 1, numRuns: 400 }))];
const anyMatches = (all: string[], topic: string) => all.some((filter) => filterMatches(filter, topic));

function readerOf(granted: string[], denied: string[]) {
  const changes = [
    ...granted.map((it) => grant("u", "read", it)),
    ...denied.map((it) => deny("@users", "read", it)),
  ];
  return rulesOf(user("u"), ...changes).permissionsOf(loginOf("u"), "");
}

it("a subscription delivers exactly the topics that it asks for, that are granted and that are not denied", async () => {
  const holds = (granted: string[], denied: string[], asked: string[]) => {
    const permissions = readerOf(granted, denied);
    const narrowed = asked.map((filter) => permissions.narrow({ filter, qos: 0 as const }));
    const set = new FilterSet(narrowed);
    for (const topic of TOPICS) {
      const isReadable = anyMatches(granted, topic) && !anyMatches(denied, topic);
      const isDelivered = isReadable && anyMatches(asked, topic);
      const found = [
        set.matches(topic),
        set.matchFor(topic) !== null,
        narrowed.some((it) => deliversTopic(it, topic)),
      ];
      if (permissions.mayRead(topic) !== isReadable || found.includes(!isDelivered)) return false;
    }
    return narrowed.every((it) => permissions.keeps(it) && permissions.narrow(it) === it);
  };
  await fc.assert(fc.property(filters, filters, filters, holds), { seed: 1, numRuns: 1_000 });
});

it("a shared subscription is accepted, and an older subscription is kept, only if it reaches no denied topic", async () => {
  const holds = (before: string[], after: string[], filter: string) => {
    const [old, now] = [readerOf(["#", "$SYS/#"], before), readerOf(["#", "$SYS/#"], after)];
    const denied = TOPICS.filter((topic) => filterMatches(filter, topic) && anyMatches(after, topic));
    const isShared = !isSubscriptionDenied(now.narrow({ filter, share: "workers" }));
    const isKept = now.keeps(old.narrow({ filter }));
    return (
      !(isShared && denied.length > 0) && !(isKept && denied.some((topic) => !anyMatches(before, topic)))
    );
  };
  await fc.assert(fc.property(filters, filters, anyFilter, holds), { seed: 1, numRuns: 1_000 });
});

it("subscribers share a queue only if the same topics are denied to them", () => {
  const keyOf = (...denied: string[]) =>
    new FilterSet([readerOf(["#"], denied).narrow({ filter: "a/#", qos: 0 })]).key;
  expect(new Set([keyOf(), keyOf("a/x"), keyOf("a/y"), keyOf("a/x", "a/y")]).size).toBe(4);
  expect(keyOf("a/x", "b")).toBe(keyOf("a/x"));
  expect(keyOf("b")).toBe(keyOf());
});

it.each([
  ["devices/%u/key", "ana", "c", ["devices/ana/key"]],
  ["devices/%u/key", "a/b", "c", ["devices/#"]],
  ["devices/%u/key", "+", "c", ["devices/#"]],
  ["%u/x-%c/key", "ana", "", ["ana/#"]],
  ["/%c/key", "ana", "a#", ["/#"]],
  ["a//%c", "ana", "", ["a//#"]],
  ["100%%/%c", "ana", "", ["100%/#"]],
  ["%u/key", "a/b", "c", ["#"]],
  ["%u/key", "$SYS", "c", ["#", "$SYS/#"]],
  ["$clients/%c", "ana", "", ["$clients/#"]],
])(
  "the rule %s denies the user %s with the client id %j the filters %j",
  (filter, name, clientId, expected) => {
    const rules = rulesOf(user(name), deny("@everyone", "write", filter));
    expect(rules.permissionsOf(loginOf(name), clientId).denied.write).toEqual(expected);
  },
);

it("a rule with %c is not shared between a user's clients", () => {
  const rules = rulesOf(user("u"), grant("u", "write", "#"), deny("u", "write", "own/%c"));
  const mayWrite = (clientId: string) => rules.permissionsOf(loginOf("u"), clientId).mayWrite("own/one");
  expect([mayWrite("one"), mayWrite("two"), mayWrite("one")]).toEqual([false, true, false]);
});

it("a deny rule wins over a token's own grants, applies to anonymous clients, and spares administrators", () => {
  const issuer = { op: "set-issuer", name: "i", settings: '{"grantsClaim":"g"}' } as const;
  const rules = rulesOf(
    user("root", "@admins"),
    issuer,
    grant("@everyone", "write", "#"),
    deny("@everyone", "write", "x"),
  );
  const token = loginOf("t", { by: "token", issuer: "i", grants: { read: [], write: ["x"] } });
  const mayWrite = () =>
    [token, ANONYMOUS_IDENTITY, loginOf("root")].map((it) => rules.permissionsOf(it, "").mayWrite("x"));
  expect(mayWrite()).toEqual([false, false, true]);
  rules.advance([undeny("@everyone", "write", "x")]);
  expect(mayWrite()).toEqual([true, true, true]);
});

it("a deny rule also covers the writes that need no grant of their own", () => {
  const rules = rulesOf(
    user("u"),
    grant("u", "write", "#"),
    deny("u", "write", "$reply/#"),
    deny("u", "write", "$SYS/#"),
  );
  const permissions = rules.permissionsOf(loginOf("u"), "b");
  expect(permissions.mayReply("$reply/1")).toBe(false);
  expect(permissions.mayWrite("$SYS/broker/connection/b/state", "b")).toBe(false);
});

it("a read rule also denies its topics' alarms, and dead letters", () => {
  const readable = (denied: string) =>
    ["$alarms/open/locks/front", "$alarms/open/lights/hall", "$dead/a", "$dead/b"].map((topic) =>
      readerOf(["$alarms/#", "$dead/#"], [denied]).mayRead(topic),
    );
  expect(readable("locks/#")).toEqual([false, true, false, false]);
  expect(readable("$dead/a")).toEqual([true, true, false, true]);
  expect(readable("$SYS/#")).toEqual([true, true, true, true]);
});

it("a wide subscription may ask for publishers if they are denied only where reading is", () => {
  const rules = rulesOf(
    user("u"),
    grant("u", "read", "#"),
    grant("u", "publisher", "#"),
    deny("u", "publisher", "a/x"),
  );
  expect(rules.permissionsOf(loginOf("u"), "").withoutPublisher("a/#")).toBe("a/#");
  rules.advance([deny("u", "read", "a/x")]);
  expect(rules.permissionsOf(loginOf("u"), "").withoutPublisher("a/#")).toBeUndefined();
  expect(rules.permissionsOf(loginOf("u"), "").maySeePublisher("a/x")).toBe(false);
});

it("an identity that may lack groups is accepted only until a group gets a deny rule", () => {
  const rules = rulesOf(user("u"), deny("@old", "read", "x"));
  const partial = loginOf("u", { groupsAsOf: 1 });
  rules.advance([deny("@users", "read", "x"), deny("u", "read", "x")]);
  expect([rules.admits(partial), rules.admits({ ...partial, groupsAsOf: 0 })]).toEqual([true, false]);
  rules.advance([deny("@new", "read", "x")]);
  expect([rules.admits(partial), rules.admits(loginOf("u"))]).toEqual([false, true]);
  rules.advance([undeny("@new", "read", "x")]);
  expect(rules.admits(partial)).toBe(true);
});

it("removing a user leaves its deny rules, which a token with that name could otherwise escape", () => {
  const rules = rulesOf(user("u"), deny("u", "read", "x"), { op: "remove-user", name: "u" });
  expect([...rules.denials()]).toEqual([{ to: "u", right: "read", filter: "x" }]);
});
