/** `jangada user`: users, their passwords, groups and limits. */
import { problemOfChange } from "../../base/access/check.js";
import { ADMINS, LIMIT_NAMES, NO_LIMITS } from "../../base/access/model.js";
import { ConfigError } from "../../base/errors.js";
import { bytes, count, text, toggle } from "../../config/kinds.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.js";
import { ClientFailure } from "../base/failure.js";
import { note, oneLine } from "../base/output.js";
import { askedVerb, type Verb, type Verbs } from "../base/verbs.js";
import type { Fields } from "../remote/http.js";
import { logIn, nodeOptions } from "../remote/log-in.js";
import {
  ANSWERS,
  call,
  findUser,
  grantsTo,
  grantWords,
  jsonOption,
  report,
  type UserRow,
  usersOf,
} from "./api.js";
import { chosenPassword } from "./given-input.js";
import { groupOf, listOf, subjectsOf } from "./names.js";
import {
  noteClosed,
  ofGroupWithoutGrants,
  ofOpenNode,
  ofStoppedDelays,
  ofUnknownName,
  warn,
} from "./warnings.js";

const ceiling = count(0, Number.MAX_SAFE_INTEGER);
const options = {
  ask: {
    kind: toggle(),
    help: "add, passwd: ask for the password, or read it from a pipe, instead of generating one",
  },
  "no-password": {
    kind: toggle(),
    help: "add, passwd: give the user no password, for logins by token or certificate",
  },
  groups: { kind: text("@A,@B"), help: "add: the user's groups" },
  prefix: { kind: text("PREFIX"), help: "ls: only the users whose names begin with this" },
  connections: { kind: ceiling, help: "limit: the most MQTT connections and event streams" },
  subscriptions: { kind: ceiling, help: "limit: the most topic filters, on all connections together" },
  "publishes-per-second": {
    kind: ceiling,
    help: "limit: the most messages that the user may publish in a second",
  },
  "bytes-per-second": { kind: bytes(0), help: "limit: the most bytes that the user may publish in a second" },
  json: jsonOption,
  ...nodeOptions,
};

type UserOptions = Given<typeof options>;
type Run = Verb<UserOptions>["run"];

const LIMIT_FLAGS = {
  connections: "connections",
  subscriptions: "subscriptions",
  publishesPerSecond: "publishes-per-second",
  bytesPerSecond: "bytes-per-second",
} as const;

const verbs: Verbs<UserOptions> = {
  command: "user",
  words: new Map([
    ["add", { takes: ["NEW-USER"], run: add }],
    ["ls", { takes: [], run: list }],
    ["show", { takes: ["USER"], run: show }],
    ["rm", { takes: ["USER"], run: remove }],
    ["passwd", { takes: ["USER"], run: passwd }],
    ["block", { takes: ["USER"], run: blocking(true) }],
    ["unblock", { takes: ["USER"], run: blocking(false) }],
    ["join", { takes: ["USER", "GROUP"], run: join }],
    ["leave", { takes: ["USER", "GROUP"], run: leave }],
    ["limit", { takes: ["WHO"], run: limit }],
  ]),
  onlyWith: {
    ask: ["add", "passwd"],
    "no-password": ["add", "passwd"],
    groups: ["add"],
    prefix: ["ls"],
    ...Object.fromEntries(Object.values(LIMIT_FLAGS).map((flag) => [flag, ["limit"]])),
  },
};

const PASSWORD_ADVICE =
  "other accounts can see a command line: --ask reads a new password, JANGADA_PASSWORD holds your own";

export const user: CliCommand = {
  name: "user",
  usage: "user add|ls|show|rm|passwd|... [USER]",
  summary: "manage users, their passwords, groups and limits",
  options,
  verbs,
  details: () => `Subcommands:
  user add USER                 add a user, and print a generated password once; the first user
                                joins @admins, and from then on clients must log in; with a
                                login service, give --groups @admins for that
  user ls                       list the users
  user show USER                show a user with all grants and limits that apply
  user rm USER                  remove a user with the user's grants, limits and sessions
  user passwd USER              set a new password, and end the logins that used the old one
  user block|unblock USER       end and refuse all logins of a user, also by token, or allow them
  user join|leave USER @GROUP   add a user to a group, or remove the user from it
  user limit USER|@GROUP        set limits, or show them if no flag is given; a limit counts for
                                each user on each node, and 0 removes it

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options, [
      [["P", "password"], PASSWORD_ADVICE],
    ]);
    // The usual complaint would repeat the password.
    if (/^(add|passwd)$/.test(positionals[0] ?? "") && positionals.length > 2)
      throw new ConfigError(`user ${positionals[0]} takes one name; ${PASSWORD_ADVICE}`);
    const { verb, args } = askedVerb(verbs, positionals, given);
    if (given.ask === true && given["no-password"] === true)
      throw new ConfigError("flag --ask: not together with --no-password");
    await verb.run(await logIn(given), args, given);
    return 0;
  },
};

async function existing(base: URL, name: string): Promise<UserRow> {
  const found = await findUser(base, name);
  if (found !== undefined) return found;
  throw new ClientFailure(
    "user_not_found",
    `there is no user ${oneLine(name)}; jangada user ls lists them, and user add --no-password adds one who logs in with tokens`,
  );
}

type Changed = { readonly password?: string | undefined };

function change(base: URL, name: string, body: object): Promise<Changed> {
  return call(base, "PATCH access/users", ANSWERS.changedUser, { query: { name }, body });
}

/** `undefined` lets the node generate one. */
async function passwordOf(name: string, given: UserOptions): Promise<string | null | undefined> {
  if (given.ask === true) return await chosenPassword(name);
  return given["no-password"] === true ? null : undefined;
}

/** A generated password stands alone on standard output, for `$(jangada user add NAME)`. */
function reportPassword(given: UserOptions, answer: Changed, done: string): Promise<void> {
  if (answer.password !== undefined && given.json !== true)
    note(`${oneLine(done)}; the password is shown only this once`);
  return report(given, answer, [answer.password ?? done]);
}

async function add(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  const groups = listOf(given.groups ?? "").map(groupOf);
  const problem = problemOfChange({ op: "set-user", name, groups });
  if (problem !== null) throw new ConfigError(oneLine(problem));
  const body = { name, groups, password: await passwordOf(name, given) };
  const answer = await call(base, "POST access/users", ANSWERS.changedUser, { body });
  await noteClosed(base, answer);
  await reportPassword(
    given,
    answer,
    `added ${name}${answer.groups.length > 0 ? ` in ${answer.groups.join(", ")}` : ""}`,
  );
  if (/[+#/]/.test(name)) await warn(["grants with %u match nothing for a name with +, # or /"]);
  if (name.includes(":"))
    await warn(["a name with a colon works over MQTT, but not in HTTP Basic or with --user"]);
}

async function passwd(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  // Before the administrator types a password in vain.
  await existing(base, name);
  const password = await passwordOf(name, given);
  const answer = await change(base, name, password === undefined ? { generatePassword: true } : { password });
  await reportPassword(given, answer, `${password === null ? "removed" : "changed"} the password of ${name}`);
  // Logins by password and by token do not count for each other.
  await warn(ofStoppedDelays(base));
}

function loginOf({ blocked, hasPassword }: UserRow): string {
  if (blocked) return "blocked";
  return hasPassword ? "password" : "token";
}

async function list(base: URL, _args: readonly string[], given: UserOptions): Promise<void> {
  for await (const row of usersOf(base, given.prefix))
    await report(given, row, [[row.name, loginOf(row), row.groups.join(",") || "-"]]);
}

async function show(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  const row = await existing(base, name);
  const subjects = subjectsOf(name, row.groups);
  const grants = await grantsTo(base, subjects);
  const limits = await limitsTo(base, subjects);
  await report(given, { ...row, grants, limits }, [
    `name: ${name}`,
    `login: ${loginOf(row)}`,
    `groups: ${row.groups.join(", ") || "none"}`,
    ...grants.map((grant) => `grant: ${grantWords(grant)}`),
    ...limits.map(limitsLine),
  ]);
}

async function remove(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  const { hasPassword } = await existing(base, name);
  await call(base, "DELETE access/users", ANSWERS.nothing, { query: { name } });
  await report(given, { name }, [`removed ${name}`]);
  await warn(ofStoppedDelays(base));
  if (!hasPassword)
    await warn([
      `tokens for ${name} can still log in, because they need no stored user; jangada user block refuses them`,
    ]);
}

function blocking(blocked: boolean): Run {
  return async (base, [name = ""], given) => {
    const before = await findUser(base, name);
    await report(given, await change(base, name, { blocked }), [
      `${blocked ? "blocked" : "unblocked"} ${name}`,
    ]);
    if (blocked) await warn(ofStoppedDelays(base));
    if (before === undefined)
      await warn([`there was no user ${name}, so this blocks only tokens and certificates with that name`]);
  };
}

async function join(base: URL, [name = "", word = ""]: readonly string[], given: UserOptions): Promise<void> {
  const group = groupOf(word);
  const { groups, hasPassword } = await existing(base, name);
  await report(given, await change(base, name, { groups: [...groups, group] }), [`${name} is in ${group}`]);
  if (group === ADMINS && !hasPassword) await warn([`${ADMINS} counts only for a login with a password`]);
  await warn(ofGroupWithoutGrants(base, group));
}

async function leave(
  base: URL,
  [name = "", word = ""]: readonly string[],
  given: UserOptions,
): Promise<void> {
  const group = groupOf(word);
  const { groups } = await existing(base, name);
  // A mistyped group must not look like a right that was taken away.
  if (!groups.includes(group))
    throw new ClientFailure(
      "invalid_request",
      oneLine(`${name} has not joined ${group}; the user's groups: ${groups.join(", ") || "none"}`),
    );
  const answer = await change(base, name, { groups: groups.filter((one) => one !== group) });
  await report(given, answer, [`${name} has left ${group}`]);
  await warn(ofStoppedDelays(base));
}

async function limitsTo(base: URL, subjects: readonly string[]): Promise<readonly Fields[]> {
  const { limits } = await call(base, "GET access/limits", ANSWERS.limits);
  return limits.filter(({ to }) => subjects.includes(to));
}

function limitsLine(row: Fields): string {
  const set = LIMIT_NAMES.filter((name) => row[name]).map(
    (name) => `${LIMIT_FLAGS[name]} ${String(row[name])}`,
  );
  return `limits of ${String(row["to"])}: ${set.join(", ") || "none"}`;
}

async function limit(base: URL, [to = ""]: readonly string[], given: UserOptions): Promise<void> {
  const body = Object.fromEntries(LIMIT_NAMES.map((name) => [name, given[LIMIT_FLAGS[name]]]));
  const isChange = Object.values(body).some((value) => value !== undefined);
  const row = isChange
    ? await call(base, "PATCH access/limits", ANSWERS.limitsRow, { query: { to }, body })
    : ((await limitsTo(base, [to]))[0] ?? { to, ...NO_LIMITS });
  await report(given, row, [limitsLine(row)]);
  if (isChange) await warn(ofOpenNode(base), ofUnknownName(base, to));
}
