/** Tests that an imported mosquitto ACL never allows more than mosquitto does, and that the import reports where it allows less. */
import fc from "fast-check";
import { expect, it } from "vitest";
import { expand } from "../../../src/base/access/filters.js";
import { type AccessGrant, ANONYMOUS, EVERYONE, USERS } from "../../../src/base/access/model.js";
import { filterMatches } from "../../../src/base/topic-names/topic-name.js";
import { importOfMosquitto } from "../../../src/services/security/mosquitto-files.js";
import { sample } from "../../support/effort.js";

function imported(acl: string, users: string[] = [], anonymous = false) {
  const { changes, ...rest } = importOfMosquitto(
    { acl, anonymous },
    { hasGrants: false, users, entriesMax: 10_000 },
  );
  const grants = changes.flatMap((one) => (one.op === "grant" ? one : []));
  return { ...rest, grants, words: grants.map(({ to, right, filter }) => `${to} ${right} ${filter}`) };
}

it.each<[string, string[], [number, string][]]>([
  ["user a\ntopic read x/#\ntopic deny y/#", ["a read x/#"], []],
  ["user a\ntopic read x/1\ntopic read y\ntopic deny x/#", ["a read y"], []],
  // mosquitto checks a user's own lines before any pattern.
  ["user a\ntopic read x\npattern deny x\npattern read x", ["a read x"], []],
  ["user a\ntopic read x/#\ntopic deny x/1\ntopic read y", ["a read y"], [[2, "the deny in line 3"]]],
  [
    "pattern read d/%u/#\npattern deny d/%u/key",
    [],
    [
      [1, 'left out for "@users"'],
      [1, 'left out for "c/1"'],
    ],
  ],
  ["pattern read d/%u\npattern deny d/b", ["c/1 read d/c/1"], [[1, "to each user by name"]]],
  ["pattern read n\nuser b\ntopic deny #", ["c/1 read n"], [[1, "to each user by name"]]],
  ["pattern read d/%u", ["@users read d/%u", "c/1 read d/c/1"], [[1, 'were made for "c/1"']]],
  ["user e+\npattern read n", ["@users read n"], [[2, "more than mosquitto"]]],
  [
    "topic read n\nuser a\ntopic read $own/#",
    [],
    [
      [1, "--anonymous"],
      [3, "begins with $"],
    ],
  ],
  [
    'user "a"\ntopic read "n"',
    ['"a" read "n"'],
    [
      [1, "no quotes"],
      [2, "a part of the topic"],
    ],
  ],
])("the ACL %j is imported with the expected grants and reported differences", (acl, words, differences) => {
  expect(imported(acl, ["b", "c/1"])).toMatchObject({
    words,
    differences: differences.map(([line, text]) => ({ line, detail: expect.stringContaining(text) })),
  });
});

it("for a grant with deny exceptions, the import suggests a narrower and a wider grant", () => {
  const [difference] = imported(
    "user a\ntopic home/#\ntopic deny home/+/key\ntopic deny home/safe/#",
  ).differences;
  const grant = { to: "a", rights: ["read", "write"] };
  expect(difference?.offers).toEqual([
    { ...grant, filter: "home/NAME/NAME/#", effect: expect.stringContaining('other than "key", "safe"') },
    { ...grant, filter: "home/#", effect: expect.stringContaining("more than mosquitto") },
  ]);
});

it("the ACL import refuses a file with too many pairs of rules to compare", () => {
  const lines = Array.from({ length: 1_001 }, (_, at) => `topic read a${at}\ntopic deny b${at}`);
  expect(() => imported(`user a\n${lines.join("\n")}`)).toThrow("too many deny lines");
});

interface Rule {
  /** The rule's user, or `null` for a pattern. */
  readonly of: string | null;
  readonly access: string;
  readonly filter: string;
}

/** A model of mosquitto's ACL check. test/integration/access/mosquitto.test.ts compares with the real program. */
function mosquittoAllows(rules: readonly Rule[], user: string, right: string, topic: string): boolean {
  const patterns = rules
    .filter(({ of, filter }) => of === null && (user !== ANONYMOUS || !filter.includes("%u")))
    .map((rule) => ({ ...rule, filter: rule.filter.replaceAll("%u", user).replaceAll("%c", "b") }));
  for (const list of [rules.filter(({ of }) => of === user), patterns]) {
    const matching = list.filter(({ filter }) => filterMatches(filter, topic));
    if (matching.some(({ access }) => access === "deny")) return false;
    if (matching.some(({ access }) => access.includes(right))) return true;
  }
  return false;
}

function allows(grants: readonly AccessGrant[], user: string, wanted: string, topic: string): boolean {
  const subjects = [user, EVERYONE, user === ANONYMOUS ? ANONYMOUS : USERS];
  return grants.some(({ to, right, filter }) => {
    const own = expand(filter, user === ANONYMOUS ? "" : user, "b");
    return subjects.includes(to) && right === wanted && own !== null && filterMatches(own, topic);
  });
}

const NAMES = ["a", "b", "a/b", ANONYMOUS];
const deeper = (topics: string[]): string[] =>
  topics.flatMap((topic) => ["a", "b", "c"].map((level) => `${topic}/${level}`));
const TOPICS = [["a", "b", "c"]].flatMap((first) => [...first, ...deeper(first), ...deeper(deeper(first))]);
const anyRule: fc.Arbitrary<Rule> = fc
  .tuple(
    fc.constantFrom(null, null, null, ...NAMES),
    fc.constantFrom("read", "readwrite", "deny"),
    fc.array(fc.constantFrom("a", "b", "+", "%u", "%c"), { maxLength: 2 }),
    fc.constantFrom("#", "#", "a", "+", "%u"),
  )
  .map(([of, access, levels, last]) => ({ of, access, filter: [...levels, last].join("/") }));

it("an imported ACL never allows more than mosquitto does, and allows less only where the import reports an omitted line", () => {
  const property = fc.property(fc.array(anyRule, { minLength: 1, maxLength: 6 }), (rules) => {
    const sorted = [
      ...rules.filter(({ of }) => of === ANONYMOUS),
      ...rules.filter(({ of }) => of !== ANONYMOUS),
    ];
    const lines = sorted.map(({ of, access, filter }) =>
      of === null
        ? `pattern ${access} ${filter}`
        : `${of === ANONYMOUS ? "" : `user ${of}\n`}topic ${access} ${filter}`,
    );
    const { grants, differences } = imported(lines.join("\n"), NAMES.slice(0, -1), true);
    const offers = differences
      .flatMap((one) => one.offers)
      .filter(({ effect }) => effect.startsWith("no more"));
    const offered = offers.flatMap(({ to, rights, filter }) =>
      rights.map((right) => ({ to, right, filter: filter.replaceAll("NAME", "c") })),
    );
    const isWhole = !differences.some(({ detail }) => detail.startsWith("left out"));
    const isRight = (user: string, right: string, topic: string): boolean =>
      mosquittoAllows(rules, user, right, topic)
        ? !isWhole || allows(grants, user, right, topic)
        : !allows([...grants, ...offered], user, right, topic);
    return NAMES.every((user) =>
      TOPICS.every((topic) => isRight(user, "read", topic) && isRight(user, "write", topic)),
    );
  });
  fc.assert(property, { numRuns: sample(300, 10_000), seed: 1 });
});
