/** Converts mosquitto's password file and ACL file into changes to users, grants and deny rules. */
import { isUserName } from "../../base/access/check.ts";
import {
  type AccessChange,
  type AccessGrant,
  ANONYMOUS,
  EVERYONE,
  type Permission,
  USERS,
} from "../../base/access/model.ts";
import { JangadaError } from "../../base/errors.ts";
import { isTopicFilter } from "../../base/topic-names/topic-name.ts";
import { type Acl, type AclRule, type Difference, type Sink, STATISTICS } from "./mosquitto-acl.ts";
import { type DenyTarget, DenyTranslation } from "./mosquitto-acl-deny.ts";
import { isPasswordHash } from "./passwords.ts";

export interface MosquittoFiles {
  readonly passwords?: string | undefined;
  readonly acl?: string | undefined;
  /** The value of mosquitto's `allow_anonymous` setting. */
  readonly anonymous?: boolean | undefined;
}

/** Describes the cluster into which the mosquitto files are imported. */
export interface ImportTarget {
  /**
   * Whether the cluster already has permissions configured. Importing a password file without an ACL file
   * normally grants full access, as in mosquitto. If this is true, it grants nothing, so that the existing
   * restrictions stay in force.
   */
  readonly hasGrants: boolean;
  readonly users: Iterable<string>;
  readonly deny: DenyTarget;
  /** The maximum number of users, grants and deny rules in one import. */
  readonly entriesMax: number;
}

export interface Imported {
  readonly changes: readonly AccessChange[];
  /**
   * The ACL lines that were not translated exactly, sorted by line number and limited to `DIFFERENCES_MAX`.
   */
  readonly differences: readonly Difference[];
  readonly differenceCount: number;
}

/**
 * Parses one line and returns an error message if it is invalid. The message never quotes the line, which may
 * contain a password.
 */
type LineReader = (line: string, number: number) => string | undefined;

const PROBLEMS_SHOWN_MAX = 10;
/**
 * Limits the length of an imported mosquitto file: it may have this many lines for each user or grant that an
 * import may create. The extra lines allow for comments, blank lines and `user` lines.
 */
const LINES_PER_ENTRY = 4;
const DIFFERENCES_MAX = 1_000;
const BAD_NAME = "the user's name is empty or too long, begins with @, or has a control character";
const PERMISSIONS: ReadonlyMap<string, readonly Permission[]> = new Map([
  ["read", ["read"]],
  ["write", ["write"]],
  ["readwrite", ["read", "write"]],
  ["deny", []],
]);
/** The grants to import when there is no ACL file, in which case mosquitto allows everything. */
const WITHOUT_ACL = [
  ["read", "#"],
  ["write", "#"],
  ["read", STATISTICS],
] as const;
const QUOTED = /^["'“‘].*["'”’]$/;
const COMMENT = /[ \t]#/;

/**
 * Collects the results of importing mosquitto's password and ACL files: the users and grants to create, the
 * lines that could not be translated exactly, and the errors. Each list has a size limit.
 */
class Findings implements Sink {
  readonly changes = new Map<string, AccessChange>();
  readonly differences: Difference[] = [];
  readonly problems: string[] = [];
  differenceCount = 0;
  #problemCount = 0;
  readonly #entriesMax: number;

  constructor(entriesMax: number) {
    this.#entriesMax = entriesMax;
  }

  add(key: string, change: AccessChange): void {
    this.changes.set(key, change);
    this.assertCapacity(this.changes.size, 1, "users and grants");
  }

  grant(grant: AccessGrant): void {
    this.add(`${grant.to}\0${grant.right}\0${grant.filter}`, { op: "grant", ...grant });
  }

  deny(rule: AccessGrant): void {
    this.add(`\0${rule.to}\0${rule.right}\0${rule.filter}`, { op: "deny", ...rule });
  }

  differs(line: number, detail: string, offers: Difference["offers"] = []): void {
    this.differenceCount += 1;
    if (this.differenceCount <= DIFFERENCES_MAX) this.differences.push({ line, detail, offers });
  }

  problem(text: string): void {
    this.#problemCount += 1;
    if (this.#problemCount <= PROBLEMS_SHOWN_MAX) this.problems.push(text);
  }

  assertCapacity(count: number, perEntry: number, noun: string): void {
    if (count <= this.#entriesMax * perEntry) return;
    this.problems.push(
      `the files have more than ${this.#entriesMax * perEntry} ${noun}, the most that this node's heap holds at once`,
    );
    this.assertValid();
  }

  assertValid(): void {
    if (this.problems.length === 0) return;
    const more = this.#problemCount - PROBLEMS_SHOWN_MAX;
    const all = more > 0 ? [...this.problems, `and ${more} more`] : this.problems;
    throw new JangadaError("invalid_request", `nothing was imported: ${all.join("; ")}`);
  }
}

/**
 * Converts mosquitto's files into access changes. Throws `invalid_request`, listing the file and line number
 * of invalid lines.
 */
export function importOfMosquitto(
  { passwords, acl, anonymous = false }: MosquittoFiles,
  { hasGrants, users, deny, entriesMax }: ImportTarget,
): Imported {
  const found = new Findings(entriesMax);
  if (passwords === undefined && acl === undefined)
    found.problem("give a password file, an ACL file or both");
  const lineOfUser = new Map<string, number>();
  const rules: Acl = { topics: new Map(), patterns: [] };
  if (passwords !== undefined)
    readLines("password file", passwords, passwordReader(lineOfUser, found), found);
  if (acl !== undefined) readLines("ACL file", acl, aclReader(rules, found), found);
  found.assertValid();
  if (acl !== undefined) {
    const subjects = new Set([...lineOfUser.keys(), ...rules.topics.keys(), ...users, ANONYMOUS]);
    if (!anonymous) subjects.delete(ANONYMOUS);
    new DenyTranslation(rules, subjects, deny, found).run();
  } else if (!hasGrants) {
    for (const [permission, filter] of WITHOUT_ACL)
      found.grant({ to: anonymous ? EVERYONE : USERS, right: permission, filter });
  }
  const { changes, differences, differenceCount } = found;
  return {
    changes: [...changes.values()],
    differences: differences.sort((a, b) => a.line - b.line),
    differenceCount,
  };
}

function readLines(file: string, text: string, read: LineReader, found: Findings): void {
  if (text.includes("\0")) {
    found.problem(`the ${file} is not UTF-8 text (convert the file)`);
    return;
  }
  let number = 0;
  let isEmpty = true;
  // Iterate instead of using `split`, whose result could exhaust the heap for a file full of newlines.
  for (const [raw] of text.matchAll(/[^\r\n]*(?:\r\n?|\n|$)/g)) {
    number += 1;
    found.assertCapacity(number, LINES_PER_ENTRY, "lines");
    // `trim` also removes a byte-order mark.
    const line = raw.trim();
    if (line === "" || line.startsWith("#")) continue;
    isEmpty = false;
    const problem = line.includes("\ufffd") ? "it is not UTF-8 (convert the file)" : read(line, number);
    if (problem !== undefined) found.problem(`${file}, line ${number}: ${problem}`);
  }
  if (isEmpty) found.problem(`the ${file} is empty`);
}

function passwordReader(lineOf: Map<string, number>, found: Findings): LineReader {
  return (line, number) => {
    // Ignore any third field, as mosquitto does.
    const [name = "", password = ""] = line.split(":", 2).map((field) => field.trim());
    if (password === "")
      return /^(user|topic|pattern)\s/.test(line)
        ? "expected NAME:HASH, but this is a line of an ACL file"
        : "expected NAME:HASH";
    if (!isUserName(name)) return BAD_NAME;
    if (lineOf.has(name)) return `the same user is in line ${lineOf.get(name)}`;
    lineOf.set(name, number);
    if (isPasswordHash(password)) {
      found.add(name, { op: "set-user", name, password });
      return undefined;
    }
    if (/^["'“‘]\$|^\$.*["'”’]$/.test(password)) return "mosquitto's files have no quotes (remove them)";
    if (!/^\$(6|7|argon2id)\$/.test(password))
      return "expected a $6$, $7$ or $argon2id$ hash (mosquitto_passwd -U hashes a file of plain passwords)";
    if (COMMENT.test(password)) return "a comment needs a line of its own";
    return "the hash is cut short, damaged or too costly (set it again with mosquitto_passwd)";
  };
}

function aclReader({ topics, patterns }: Acl, found: Findings): LineReader {
  const rulesOf = (subject: string): AclRule[] => {
    return topics.getOrInsert(subject, []);
  };
  // `topic` lines before the first `user` line apply to anonymous clients.
  let subject = ANONYMOUS;
  return (line, number) => {
    const [written, rest] = firstWord(line);
    const keyword = written.toLowerCase();
    if (keyword === "user") {
      if (!isUserName(rest)) return BAD_NAME;
      subject = rest;
      rulesOf(subject);
      if (QUOTED.test(rest) || COMMENT.test(rest))
        found.differs(
          number,
          `the user is named ${JSON.stringify(rest)}, as for mosquitto, whose files have no quotes and no comments after a name`,
        );
      return undefined;
    }
    if (/\s/.test(keyword)) return "it has a no-break or other special space (use ordinary spaces)";
    if (keyword !== "topic" && keyword !== "pattern")
      return /^[^:]+:\$/.test(line)
        ? "expected user, topic or pattern, but this is a line of a password file"
        : "expected user, topic or pattern";
    const rule = ruleOf(rest, keyword === "pattern");
    if (typeof rule === "string") return rule;
    if (QUOTED.test(rule.filter))
      found.differs(number, "the quotes are a part of the topic, as for mosquitto");
    (keyword === "pattern" ? patterns : rulesOf(subject)).push({ line: number, ...rule });
    return undefined;
  };
}

/**
 * Parses the rest of a `topic` or `pattern` line in a mosquitto ACL file, such as `read sensors/#`. Returns
 * its permissions and topic filter, or an error message.
 */
function ruleOf(text: string, isPattern: boolean): Omit<AclRule, "line"> | string {
  const [word, tail] = firstWord(text);
  // Reject a line such as `topic read`. mosquitto would treat "read" as the topic, but the line is probably
  // truncated.
  if (tail === "" && (word === "" || PERMISSIONS.has(word))) return "the topic is missing";
  const permissions = PERMISSIONS.get(tail === "" ? "readwrite" : word.toLowerCase());
  const written = tail || word;
  const isValid = isTopicFilter(written);
  if (permissions === undefined && !tail.startsWith("#"))
    return "expected read, write, readwrite or deny before the topic";
  if (permissions === undefined || (!isValid && COMMENT.test(written)))
    return "the topic filter is not valid (a comment needs a line of its own)";
  if (!isValid && QUOTED.test(written))
    return "the topic filter is not valid (mosquitto's files have no quotes)";
  const filter = isValid && written.replace(isPattern ? /%(?![uc])/g : /%/g, "%%");
  return filter && isTopicFilter(filter) ? { rights: permissions, filter } : "the topic filter is not valid";
}

/** Splits `text` into its first word and the remainder, which may contain spaces. */
function firstWord(text: string): readonly [word: string, rest: string] {
  const end = text.search(/[ \t]/);
  return end === -1 ? [text, ""] : [text.slice(0, end), text.slice(end).trim()];
}
