/** mosquitto's password file and ACL file as changes of access. */
import { isUserName, problemOfChange } from "../access/check.js";
import { type AccessChange, ANONYMOUS, EVERYONE, type Right, USERS } from "../access/model.js";
import { JangadaError } from "../errors.js";
import { isTopicFilter } from "../topic-names/topic-name.js";
import { isPasswordHash } from "./passwords.js";

export interface MosquittoFiles {
  readonly passwords?: string | undefined;
  readonly acl?: string | undefined;
  /** mosquitto's `allow_anonymous`. */
  readonly anonymous?: boolean | undefined;
}

/** Gives the changes of a line, or its problem. A problem never quotes the line, which may hold a password. */
type LineReader = (line: string, number: number) => AccessChange[] | string;

const PROBLEMS_SHOWN_MAX = 10;
const BAD_NAME = "the user's name is empty or too long, begins with @, or has a control character";
const RIGHTS: ReadonlyMap<string, readonly Right[]> = new Map([
  ["read", ["read"]],
  ["write", ["write"]],
  ["readwrite", ["read", "write"]],
]);
/** mosquitto without an ACL file allows everything. */
const WITHOUT_ACL = "pattern #\npattern read $SYS/#";

/**
 * In a cluster that `hasGrants`, a password file alone grants nothing: importing new passwords must not undo the rules.
 * Throws `invalid_request` with the file and number of each bad line.
 */
export function changesOfMosquitto(
  { passwords, acl, anonymous = false }: MosquittoFiles,
  hasGrants = false,
): AccessChange[] {
  const problems =
    passwords === undefined && acl === undefined ? ["give a password file, an ACL file or both"] : [];
  const rules = acl ?? (hasGrants ? undefined : WITHOUT_ACL);
  const changes = [
    ...(passwords === undefined ? [] : readLines("password file", passwords, passwordReader(), problems)),
    ...(rules === undefined ? [] : readLines("ACL file", rules, aclReader(anonymous), problems)),
  ];
  if (problems.length === 0)
    return [...new Map(changes.map((change) => [JSON.stringify(change), change])).values()];
  const more = problems.splice(PROBLEMS_SHOWN_MAX).length;
  if (more > 0) problems.push(`and ${more} more`);
  throw new JangadaError("invalid_request", `nothing was imported: ${problems.join("; ")}`);
}

function readLines(file: string, text: string, read: LineReader, problems: string[]): AccessChange[] {
  const changes: AccessChange[] = [];
  let isEmpty = true;
  for (const [index, raw] of text.split(/\r\n?|\n/).entries()) {
    // `trim` also removes a byte-order mark.
    const line = raw.trim();
    if (line === "" || line.startsWith("#")) continue;
    isEmpty = false;
    const result = line.includes("\ufffd") ? "it is not UTF-8 (convert the file)" : read(line, index + 1);
    const problem = typeof result === "string" ? result : result.map(problemOfChange).find(Boolean);
    if (problem) problems.push(`${file}, line ${index + 1}: ${problem}`);
    if (typeof result !== "string") changes.push(...result);
  }
  if (isEmpty) problems.push(`the ${file} is empty`);
  return changes;
}

function passwordReader(): LineReader {
  const lineOf = new Map<string, number>();
  return (line, number) => {
    // mosquitto ignores a third field.
    const [name = "", password = ""] = line.split(":", 2).map((field) => field.trim());
    if (password === "") return "expected NAME:HASH";
    if (!isUserName(name)) return BAD_NAME;
    if (lineOf.has(name)) return `the same user is in line ${lineOf.get(name)}`;
    lineOf.set(name, number);
    if (isPasswordHash(password)) return [{ op: "set-user", name, password }];
    if (/^\$(6|7|argon2id)\$/.test(password))
      return "the hash is cut short, damaged or too costly (set it again with mosquitto_passwd)";
    return "expected a $6$, $7$ or $argon2id$ hash (mosquitto_passwd -U hashes a file of plain passwords)";
  };
}

function aclReader(anonymous: boolean): LineReader {
  // `topic` lines before the first `user` line are for clients without a name.
  let subject = anonymous ? ANONYMOUS : null;
  return (line) => {
    const [keyword, rest] = firstWord(line);
    if (keyword === "user") {
      subject = isUserName(rest) ? rest : null;
      return subject === null ? BAD_NAME : [];
    }
    if (keyword !== "topic" && keyword !== "pattern") return "expected user, topic or pattern";
    const [word, tail] = firstWord(rest);
    if (word === "deny")
      return "deny is not supported, because grants only add up (list the allowed topics instead)";
    // mosquitto would take `topic read` for a topic of that name. It is more likely a line that was cut short.
    if (tail === "" && (word === "" || RIGHTS.has(word))) return "the topic is missing";
    const rights = RIGHTS.get(tail === "" ? "readwrite" : word);
    if (rights === undefined) return "expected read, write or readwrite before the topic";
    const filter = tail || word;
    if (!isTopicFilter(filter)) return "the topic filter is not valid";
    if (keyword === "pattern")
      return grantsOf(anonymous ? EVERYONE : USERS, rights, filter.replace(/%(?![uc])/g, "%%"));
    return subject === null ? [] : grantsOf(subject, rights, filter.replaceAll("%", "%%"));
  };
}

/** The rest may contain spaces. */
function firstWord(text: string): readonly [word: string, rest: string] {
  const end = text.search(/[ \t]/);
  return end === -1 ? [text, ""] : [text.slice(0, end), text.slice(end).trim()];
}

/** Under `$` clients can only read `$SYS`. Other lines there, such as those for a bridge's state or for `$share`, need no grant. */
function grantsOf(to: string, rights: readonly Right[], filter: string): AccessChange[] {
  const isUsable = (right: Right): boolean =>
    !filter.startsWith("$") || (right === "read" && filter.startsWith("$SYS/"));
  return rights.filter(isUsable).map((right) => ({ op: "grant", to, right, filter }));
}
