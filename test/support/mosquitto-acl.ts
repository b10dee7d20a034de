/** Generates mosquitto ACL files with deny lines, and decides whether an import has reported a difference. */
import type { Random } from "../../src/base/runtime/random.ts";
import { filterMatches } from "../../src/base/topic-names/topic-name.ts";
import type { Difference } from "../../src/services/security/mosquitto-acl.ts";
import { seededRandom } from "./seeded-random.ts";

export type Right = "read" | "write";

export interface AclLine {
  readonly line: number;
  /** The user of a `topic` line, "" for anonymous clients, or `null` for a pattern. */
  readonly of: string | null;
  readonly access: string;
  readonly filter: string;
}

export interface AclClient {
  /** The user name, or "" for an anonymous client. */
  readonly user: string;
  readonly id: string;
}

export interface AclFile {
  readonly text: string;
  readonly lines: readonly AclLine[];
  readonly isAnonymous: boolean;
  /** The users that exist at the time of the import. */
  readonly users: readonly string[];
  readonly clients: readonly AclClient[];
}

/** A user who is added after the import. */
export const LATER_USER = "c";
export const VERSION_TOPIC = "$SYS/broker/version";

/** User names and client ids are also topic levels, so that patterns and `topic` lines overlap. */
const LEVELS = ["a", "b", "c", "x"];
const deeper = (topics: readonly string[]): string[] =>
  topics.flatMap((topic) => LEVELS.map((level) => `${topic}/${level}`));
/** All topics of up to three levels, and those of four that start like a name with `/`. */
export const TOPICS: readonly string[] = [
  ...LEVELS,
  ...deeper(LEVELS),
  ...deeper(deeper(LEVELS)),
  ...deeper(deeper(["a/b", "x/a"])),
];

const pick = <Item>(random: Random, items: readonly Item[]): Item =>
  items[Math.floor(random.unit() * items.length)] as Item;

function filterOf(random: Random, isPattern: boolean): string {
  if (random.unit() < 0.06) return pick(random, ["$SYS/#", "$SYS/broker/+", VERSION_TOPIC]);
  const inner = ["a", "b", "x", "x", "+", ...(isPattern ? ["%u", "%u", "%c"] : [])];
  const levels = Array.from({ length: pick(random, [0, 1, 1, 1, 2, 2]) }, () => pick(random, inner));
  return [...levels, pick(random, [...inner, "#", "#", "#"])].join("/");
}

/** Returns a filter within `filter`, because a deny line usually makes an exception to another line. */
function partOf(random: Random, filter: string): string {
  const levels = filter.split("/");
  if (filter.startsWith("$")) return VERSION_TOPIC;
  if (levels.at(-1) === "#") levels.splice(-1, 1, pick(random, LEVELS), ...pick(random, [[], ["#"]]));
  return levels
    .map((level) => (level === "+" && random.unit() < 0.7 ? pick(random, LEVELS) : level))
    .join("/");
}

/** Returns the ACL file of a seed. It has at least one deny line. */
export function aclFileOf(seed: number): AclFile {
  const random = seededRandom(seed);
  const chance = (share: number): boolean => random.unit() < share;
  const users = ["a", "b", "x", ...(chance(0.15) ? ["a/b"] : []), ...(chance(0.15) ? ["a+"] : [])];
  const isAnonymous = chance(0.4);
  const rules: Omit<AclLine, "line">[] = [];
  for (const of of ["", ...users, null]) {
    for (let count = pick(random, of === null ? [1, 2, 3] : [0, 0, 1, 2]); count > 0; count -= 1) {
      const access = pick(random, ["read", "write", "readwrite", "readwrite"]);
      rules.push({ of, access, filter: filterOf(random, of === null) });
    }
  }
  const allows = [...rules];
  for (let count = pick(random, [1, 2, 2, 3, 4]); count > 0; count -= 1) {
    const near = pick(random, allows);
    const of = chance(0.7) ? near.of : pick(random, [null, null, "", ...users]);
    rules.push({
      of,
      access: "deny",
      filter: chance(0.75) ? partOf(random, near.filter) : filterOf(random, of === null),
    });
  }
  // The lines come in any order, except that those of anonymous clients must precede the first `user` line.
  const ordered = rules
    .map((rule) => ({ rule, place: random.unit() - (rule.of === "" ? 1 : 0) }))
    .sort((one, other) => one.place - other.place);
  const text: string[] = [];
  const lines = ordered.map(({ rule }): AclLine => {
    if (rule.of) text.push(`user ${rule.of}`);
    return {
      ...rule,
      line: text.push(`${rule.of === null ? "pattern" : "topic"} ${rule.access} ${rule.filter}`),
    };
  });
  const ids = ["a", "b", "c", "x", "one", "two", "three"];
  const clients = [...users, LATER_USER, ...(isAnonymous ? [""] : [])].map((user) => ({
    user,
    id: ids.splice(Math.floor(random.unit() * ids.length), 1)[0] ?? "",
  }));
  clients.push({ user: pick(random, users), id: "a/b" });
  return { text: `${text.join("\n")}\n`, lines, isAnonymous, users, clients };
}

/** Returns whether mosquitto applies an ACL line to a client and a topic. */
export function applies({ of, filter }: AclLine, { user, id }: AclClient, topic: string): boolean {
  if (of !== null) return of === user && filterMatches(filter, topic);
  if (/[+#]/.test(user + id) || (user === "" && filter.includes("%u"))) return false;
  return filterMatches(filter.replaceAll("%u", user).replaceAll("%c", id), topic);
}

/**
 * Returns whether the import has reported that `client` loses a permission for `topic`. The report must be
 * about this kind of client, and about a line that allows the topic or a filter that matches it.
 */
export function isLossReported(
  { lines }: AclFile,
  differences: readonly Difference[],
  client: AclClient,
  right: Right,
  topic: string,
): boolean {
  const hasOddId = client.id.includes("/");
  return differences.some(({ line, detail, offers }) => {
    const closed = /all of "(.*)" is denied/.exec(detail)?.[1];
    if (closed !== undefined) return hasOddId && filterMatches(closed.replaceAll("%u", client.user), topic);
    const rule = lines.find((one) => one.line === line);
    if (!rule?.access.includes(right) || !applies(rule, client, topic)) return false;
    if (detail.startsWith("granted to each user by name")) return client.user === LATER_USER;
    if (detail.startsWith("%c matches nothing")) return hasOddId;
    return offers.some(({ to, rights }) => to === (client.user || "@anonymous") && rights.includes(right));
  });
}
