/** `jangada token`: revokes tokens (JWT) before they expire, and lists and undoes revocations. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { ConfigError } from "../../base/errors.ts";
import { printable } from "../../config/kinds.ts";
import { type CliCommand, type Given, jsonOption } from "../base/command.ts";
import { timeText } from "../base/describe.ts";
import { report } from "../base/output.ts";
import { verbCommand } from "../base/verbs.ts";
import { call, rowsOf } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";

// In this command, `--user` names the owner of the tokens, and not the user who runs the command.
const { user: _account, ...connectionOptions } = nodeOptions;

const options = {
  issuer: {
    kind: printable("ISSUER"),
    isGuard: true,
    help: "the issuer of the tokens, as in their iss claim",
  },
  user: {
    kind: printable("USER"),
    isGuard: true,
    help: "revoke, restore: the user whose tokens are meant, including the issuer's --user-prefix",
  },
  id: {
    kind: printable("JTI"),
    isGuard: true,
    help: "revoke, restore: the jti claim of one token (uti for Entra)",
  },
  until: {
    kind: printable("TIME"),
    isGuard: true,
    help: "revoke: when to forget the revocation, such as 1h (from now) or 2030-01-31T18:00:00Z; the tokens must have expired by then (default: never)",
  },
  json: jsonOption,
  ...connectionOptions,
};

type TokenOptions = Given<typeof options>;

const OWN_ACCOUNT = "to authenticate this command with a password, set JANGADA_USER";
/** Replaces the usual error message, which would print a token that was given as an argument. */
const tooMany = "takes no arguments; give --issuer, and --user or --id (the token's jti claim)";

export const token: CliCommand = verbCommand({
  name: "token",
  usage: "token revoke|ls|restore [flags]",
  summary: "revoke JSON Web Tokens (JWT) before they expire",
  options,
  verbs: {
    revoke: { takes: [], flags: ["issuer", "user", "id", "until"], tooMany, run: revoke },
    ls: { takes: [], flags: ["issuer"], run: list },
    restore: { takes: [], flags: ["issuer", "user", "id"], tooMany, run: restore },
  },
  help: `Subcommands:
  token revoke    revoke the tokens that --user got until now, or the one token with --id
  token ls        list the revocations
  token restore   undo the revocation of --user or --id

Revoking also ends the tokens' connections, cookies, tickets and wills, and stops their delayed
messages and schedules. The user's later tokens work if they have an iat claim. For example:

  jangada token revoke --issuer shop --user ana --until 1d

Here --user names the owner of the tokens. To authenticate with a password, set JANGADA_USER.`,
  advice: [[["jti", "uti"], "did you mean --id?"]],
  check(verb, _args, { issuer, user, id }) {
    if (verb === "ls") return;
    if (user !== undefined && id !== undefined)
      throw new ConfigError(`token ${verb} takes either --user or --id; ${OWN_ACCOUNT}`);
    if (issuer === undefined || (user ?? id) === undefined)
      throw new ConfigError(`token ${verb} needs --issuer, and either --user or --id`);
  },
  target: ({ user: _owner, ...given }) => selectNode(given),
});

async function revoke(base: URL, _args: readonly string[], given: TokenOptions): Promise<void> {
  const { issuer, user, id, until } = given;
  const asked = { body: { issuer, user, id, until } };
  const made = await call<Wire.Revocation>(base, "POST access/revocations", { issuer: "string" }, asked);
  await report(given, made, [`revoked ${[tokensText(made), ...timesOf(made)].join(", ")}`]);
}

async function list(base: URL, _args: readonly string[], given: TokenOptions): Promise<void> {
  const asked = { path: "access/revocations", field: "revocations", query: { issuer: given.issuer } };
  for await (const row of rowsOf<Wire.Revocation>(base, asked, { issuer: "string" })) {
    const name = row.user === undefined ? `id ${row.id}` : `user ${row.user}`;
    await report(given, row, [[row.issuer, name, ...timesOf(row)]]);
  }
}

async function restore(base: URL, _args: readonly string[], given: TokenOptions): Promise<void> {
  const { issuer, user, id } = given;
  await call(base, "DELETE access/revocations", {}, { query: { issuer, user, id } });
  await report(given, { issuer, user, id }, [`restored ${tokensText(given)}`]);
}

function tokensText({ issuer, user, id }: Pick<TokenOptions, "issuer" | "user" | "id">): string {
  return user === undefined ? `the token ${id} of ${issuer}` : `the tokens of ${issuer} for ${user}`;
}

function timesOf({ issuedBefore, until }: Wire.Revocation): string[] {
  return [
    ...(issuedBefore === undefined ? [] : [`issued before ${timeText(issuedBefore)}`]),
    until === undefined ? "permanently" : `until ${timeText(until)}`,
  ];
}
