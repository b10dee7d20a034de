/** `jangada user`: manages users and their passwords, groups and limits. */

import { isDeepStrictEqual } from "node:util";
import { hasCode } from "../../../clients/js/src/base/errors.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { problemOfChange } from "../../base/access/check.ts";
import { ADMINS, LIMIT_NAMES, NO_LIMITS } from "../../base/access/model.ts";
import { ConfigError } from "../../base/errors.ts";
import { bytes, count, text, toggle } from "../../config/kinds.ts";
import { type CliCommand, type Given, jsonOption } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { note, oneLine, report } from "../base/output.ts";
import { reportUnchanged } from "../base/repeats.ts";
import { type Verb, verbCommand } from "../base/verbs.ts";
import { call, clientOf } from "../remote/api.ts";
import { confirmRemovals, countRemovals } from "../remote/confirmation.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { addUser, denyRulesTo, findUser, formatGrant, grantsTo, usersOf } from "./api.ts";
import { unlessLockedOut } from "./lockout.ts";
import { groupOf, splitCommaList, subjectsOf } from "./names.ts";
import { readNewPassword } from "./read-input.ts";
import {
  groupWithoutGrantsWarnings,
  keptDenyRuleWarnings,
  noteClosed,
  openNodeWarnings,
  stoppedDelayWarnings,
  warn,
} from "./warnings.ts";

const limitKind = count(0, Number.MAX_SAFE_INTEGER);
const options = {
  ask: {
    kind: toggle(),
    help: "add, passwd: prompt for the password, or read it from a pipe, instead of generating one",
  },
  "no-password": {
    kind: toggle(),
    help: "add, passwd: set no password, for a user who authenticates with a token or a certificate",
  },
  leaked: {
    kind: toggle(),
    help: "passwd: the old password has leaked, so also stop what was set up with it",
  },
  groups: { kind: text("@A,@B"), help: "add: the user's groups" },
  prefix: { kind: text("PREFIX"), help: "ls: list only the users whose names start with this prefix" },
  connections: { kind: limitKind, help: "limit: the maximum number of MQTT connections and event streams" },
  subscriptions: {
    kind: limitKind,
    help: "limit: the maximum number of topic filters across all connections",
  },
  "publishes-per-second": {
    kind: limitKind,
    help: "limit: the maximum number of messages published per second",
  },
  "bytes-per-second": { kind: bytes(0), help: "limit: the maximum number of bytes published per second" },
  yes: {
    kind: toggle(),
    help: "do not ask before removing the user's delayed messages and backlogs, or locking yourself out",
  },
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

const PASSWORD_ADVICE =
  "other accounts can see a command line: --ask reads a new password, JANGADA_PASSWORD holds your own";
const ONE_NAME = `takes one name; ${PASSWORD_ADVICE}`;

export const user: CliCommand = verbCommand({
  name: "user",
  usage: "user add|ls|show|rm|passwd|... [USER]",
  summary: "manage users, their passwords, groups and limits",
  options,
  verbs: {
    add: { takes: ["NEW-USER"], flags: ["ask", "no-password", "groups", "yes"], run: add, tooMany: ONE_NAME },
    ls: { takes: [], flags: ["prefix"], run: list },
    show: { takes: ["USER"], run: show },
    rm: { takes: ["USER"], flags: ["yes"], run: remove },
    passwd: {
      takes: ["USER"],
      flags: ["ask", "no-password", "leaked", "yes"],
      run: passwd,
      tooMany: ONE_NAME,
    },
    block: { takes: ["USER"], flags: ["yes"], run: blocking(true) },
    unblock: { takes: ["USER"], run: blocking(false) },
    join: { takes: ["USER", "GROUP"], run: join },
    leave: { takes: ["USER", "GROUP"], flags: ["yes"], run: leave },
    limit: { takes: ["WHO"], flags: Object.values(LIMIT_FLAGS), run: limit },
  },
  help: `Subcommands:
  user add USER                 add a user, and print a generated password once; from the first
                                user on, clients must authenticate; an administrator needs
                                --groups @admins, except for a first user named admin
  user ls                       list the users
  user show USER                show a user with all grants, deny rules and limits that apply
  user rm USER                  remove a user with the user's grants, limits and sessions; if
                                messages would go too, it asks first, or needs --yes; the name
                                of a blocked user stays blocked
  user passwd USER              set a new password, and log out clients that used the old one;
                                --leaked also cancels the user's delayed messages and schedules,
                                and for an administrator pauses all webhooks and bridges
  user block|unblock USER       disconnect a user and deny all access, even with a token, or allow
                                access again
  user join|leave USER @GROUP   add a user to a group, or remove the user from it
  user limit USER|@GROUP        set limits, or show them if no flag is given; a limit applies per
                                user and per node, and 0 removes it`,
  advice: [[["P", "password"], PASSWORD_ADVICE]],
  check(_verb, _args, given) {
    if (given.ask === true && given["no-password"] === true)
      throw new ConfigError("flag --ask: not together with --no-password");
  },
  target: selectNode,
});

async function existing(base: URL, name: string): Promise<Wire.User> {
  const found = await findUser(base, name);
  if (found !== undefined) return found;
  throw new ClientFailure(
    "user_not_found",
    `there is no user ${oneLine(name)}; jangada user ls lists them, and user add --no-password adds one who logs in with tokens`,
  );
}

function change(
  base: URL,
  name: string,
  given: UserOptions,
  body: Wire.UserChange,
): Promise<Wire.ChangedUser> {
  return unlessLockedOut(given, (force) =>
    call(base, "PATCH access/users", { name: "string", groups: "array" }, { query: { name, force }, body }),
  );
}

/**
 * Returns the password to set: the user's input with `--ask`, `null` with `--no-password`, and otherwise
 * `undefined`, which makes the node generate a password.
 */
async function passwordOf(name: string, given: UserOptions): Promise<string | null | undefined> {
  if (given.ask === true) return await readNewPassword(name);
  return given["no-password"] === true ? null : undefined;
}

/**
 * Prints the result of adding a user or changing a password. A generated password is the only text on
 * standard output, so that `$(jangada user add NAME)` captures it.
 */
function reportPassword(given: UserOptions, response: Wire.AddedUser, done: string): Promise<void> {
  if (response.password !== undefined && given.json !== true)
    note(`${oneLine(done)}; the password is shown only this once`);
  return report(given, response, [response.password ?? done]);
}

async function add(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  const groups = splitCommaList(given.groups ?? "").map(groupOf);
  const problem = problemOfChange({ op: "set-user", name, groups });
  if (problem !== null) throw new ConfigError(oneLine(problem));
  const password = await passwordOf(name, given);
  let response: Wire.AddedUser;
  try {
    response = await unlessLockedOut(given, (force) => addUser(base, { name, groups, password }, force));
  } catch (failure) {
    // Only a user without a password can be found identical, because a node stores just a password's hash.
    const found =
      password === null && hasCode(failure, "user_exists") ? await findUser(base, name) : undefined;
    if (found === undefined || found.hasPassword || found.blocked) throw failure;
    if (!isDeepStrictEqual(new Set(found.groups), new Set(groups))) throw failure;
    return reportUnchanged(given, `the user ${name} exists, with these groups and no password`);
  }
  await noteClosed(base, response);
  await reportPassword(
    given,
    response,
    `added ${name}${response.groups.length > 0 ? ` in ${response.groups.join(", ")}` : ""}`,
  );
  await warn(response.warnings ?? []);
  if (/[+#/]/.test(name)) await warn(["grants with %u match nothing for a name with +, # or /"]);
  if (name.includes(":"))
    await warn(["a name with a colon works over MQTT, but not in HTTP Basic or with --user"]);
}

async function passwd(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  // Check that the user exists before prompting for a password.
  await existing(base, name);
  const password = await passwordOf(name, given);
  const response = await change(base, name, given, {
    ...(password === undefined ? { generatePassword: true } : { password }),
    ...(given.leaked && { leaked: true }),
  });
  await reportPassword(
    given,
    response,
    `${password === null ? "removed" : "changed"} the password of ${name}`,
  );
  await warn(response.warnings ?? []);
  // Warn if the password change has blocked messages that this user scheduled for later. After a password is
  // added or removed, the cluster may no longer accept the login under which they were scheduled.
  await warn(stoppedDelayWarnings(base));
}

function authenticationOf({ blocked, hasPassword }: Wire.User): string {
  if (blocked) return "blocked";
  return hasPassword ? "password" : "token";
}

async function list(base: URL, _args: readonly string[], given: UserOptions): Promise<void> {
  for await (const row of usersOf(base, given.prefix))
    await report(given, row, [[row.name, authenticationOf(row), row.groups.join(",") || "-"]]);
}

async function show(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  const row = await existing(base, name);
  const subjects = subjectsOf(name, row.groups);
  const grants = await grantsTo(base, subjects);
  const limits = await limitsTo(base, subjects);
  const deny = await denyRulesTo(base, subjects);
  const exemption = row.hasPassword && row.groups.includes(ADMINS) ? " (administrators are exempt)" : "";
  await report(given, { ...row, grants, ...(deny.length > 0 && { deny }), limits }, [
    `name: ${name}`,
    `login: ${authenticationOf(row)}`,
    `groups: ${row.groups.join(", ") || "none"}`,
    ...grants.map((grant) => `grant: ${formatGrant(grant)}`),
    ...deny.map((rule) => `deny: ${formatGrant(rule)}${exemption}`),
    ...limits.map(limitsLine),
  ]);
}

/** Warns that removing a user without a password does not keep it out, unless its name is now blocked. */
async function* storedOnlyWarnings(base: URL, name: string): AsyncIterable<string> {
  if ((await findUser(base, name)) === undefined)
    yield `tokens and certificates for ${name} can still log in, because they need no stored user; jangada user block refuses them`;
}

async function remove(base: URL, [name = ""]: readonly string[], given: UserOptions): Promise<void> {
  const { hasPassword } = await existing(base, name);
  await confirmRemovals(given, () => countRemovals(base, { user: name }));
  await unlessLockedOut(given, (force) => call(base, "DELETE access/users", {}, { query: { name, force } }));
  await report(given, { name }, [`removed ${name}`]);
  await warn(stoppedDelayWarnings(base), keptDenyRuleWarnings(base, name));
  if (!hasPassword) await warn(storedOnlyWarnings(base, name));
}

function blocking(blocked: boolean): Run {
  return async (base, [name = ""], given) => {
    const before = await findUser(base, name);
    await report(given, await change(base, name, given, { blocked }), [
      `${blocked ? "blocked" : "unblocked"} ${name}`,
    ]);
    if (blocked) await warn(stoppedDelayWarnings(base));
    if (before === undefined)
      await warn([`there was no user ${name}, so this blocks only tokens and certificates with that name`]);
  };
}

async function join(base: URL, [name = "", word = ""]: readonly string[], given: UserOptions): Promise<void> {
  const group = groupOf(word);
  const { groups, hasPassword } = await existing(base, name);
  await report(given, await change(base, name, given, { groups: [...groups, group] }), [
    `${name} is in ${group}`,
  ]);
  if (group === ADMINS && !hasPassword)
    await warn([
      `${ADMINS} applies only to password authentication; for tokens, see jangada issuer add --admin-group`,
    ]);
  await warn(groupWithoutGrantsWarnings(base, group));
}

async function leave(
  base: URL,
  [name = "", word = ""]: readonly string[],
  given: UserOptions,
): Promise<void> {
  const group = groupOf(word);
  const { groups } = await existing(base, name);
  if (!groups.includes(group)) {
    const why = `${name} has not joined ${group}; the user's groups: ${groups.join(", ") || "none"}`;
    // A user is in some built-in groups without having joined them, and cannot leave those.
    if (subjectsOf(name, groups).includes(group)) throw new ClientFailure("invalid_request", oneLine(why));
    return reportUnchanged(given, why);
  }
  const response = await change(base, name, given, { groups: groups.filter((one) => one !== group) });
  await report(given, response, [`${name} has left ${group}`]);
  await warn(stoppedDelayWarnings(base));
}

async function limitsTo(base: URL, subjects: readonly string[]): Promise<readonly Wire.ListedLimits[]> {
  return (await clientOf(base).limits.list()).filter(({ to }) => subjects.includes(to));
}

function limitsLine(row: Wire.ListedLimits): string {
  const set = LIMIT_NAMES.filter((name) => row[name]).map((name) => `${LIMIT_FLAGS[name]} ${row[name]}`);
  return `limits of ${row.to}: ${set.join(", ") || "none"}`;
}

async function limit(base: URL, [to = ""]: readonly string[], given: UserOptions): Promise<void> {
  const body = Object.fromEntries(LIMIT_NAMES.map((name) => [name, given[LIMIT_FLAGS[name]]]));
  const isChange = Object.values(body).some((value) => value !== undefined);
  const { warnings = [], ...row }: Wire.ChangedLimits = isChange
    ? await call<Wire.ChangedLimits>(base, "PATCH access/limits", { to: "string" }, { query: { to }, body })
    : ((await limitsTo(base, [to]))[0] ?? { to, ...NO_LIMITS });
  await report(given, row, [limitsLine(row)]);
  if (isChange) await warn(openNodeWarnings(base), warnings);
}
