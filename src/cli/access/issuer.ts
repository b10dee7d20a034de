/** `jangada issuer`: the services whose tokens (JWT) the cluster accepts. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { ConfigError, JangadaError } from "../../base/errors.ts";
import { path, printable, toggle } from "../../config/kinds.ts";
import { type CliCommand, flagsOf, type Given, jsonOption } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine, report } from "../base/output.ts";
import { verbCommand } from "../base/verbs.ts";
import { call, clientOf } from "../remote/api.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { unlessLockedOut } from "./lockout.ts";
import { splitCommaList } from "./names.ts";
import { fileBytes } from "./read-input.ts";
import { noteClosed, stoppedDelayWarnings, warn } from "./warnings.ts";

const settings = {
  audience: {
    kind: printable("AUD"),
    help: "the value that a token must have in its aud claim, or in client_id if it has no aud",
  },
  algorithms: {
    kind: printable("A,B"),
    help: "the signature algorithms to accept, such as RS256, ES256, EdDSA or HS256",
  },
  keys: {
    kind: path("FILE"),
    help: "the file with the keys: PEM keys, a certificate, a JWK, a JWKS or an HMAC secret; - reads standard input",
  },
  "jwks-url": {
    kind: printable("URL"),
    help: "the JWKS URL from which the nodes fetch the keys; key rotations are picked up automatically",
  },
  "user-claim": { kind: printable("CLAIM"), help: "the claim that holds the user's name (default: sub)" },
  "groups-claim": {
    kind: printable("CLAIM"),
    help: "the claim that holds the user's groups (default: none)",
  },
  "grants-claim": {
    kind: printable("CLAIM"),
    help: "the claim that lists a token's own permissions, such as read,write:rooms/7 (default: none)",
  },
  "user-prefix": {
    kind: printable("TEXT"),
    help: "a prefix for user names, which keeps the users of different issuers apart",
  },
  "admin-group": {
    kind: printable("GROUP"),
    isGuard: true,
    help: "treat this issuer's tokens as administrators if --groups-claim contains this group (default: none)",
  },
  "forbid-delayed": {
    kind: toggle(),
    help: "do not let its tokens create, list or cancel any delayed messages and schedules",
  },
  "allow-delayed": {
    kind: toggle(),
    help: "let its tokens create schedules, and delayed messages that are due after the token expires",
  },
  "shared-users": {
    kind: toggle(),
    help: "its users are the same as those with the same names from other issuers or the login service",
  },
  revoker: {
    kind: printable("WHO"),
    isGuard: true,
    help: "a user or @group that may revoke this issuer's tokens without being an administrator (default: none)",
  },
};

/** The flags of the optional settings, and their fields in the HTTP API. */
const OPTIONAL = {
  "user-claim": "userClaim",
  "groups-claim": "groupsClaim",
  "grants-claim": "grantsClaim",
  "user-prefix": "userPrefix",
  "admin-group": "adminGroup",
  "forbid-delayed": "forbidDelayed",
  "allow-delayed": "allowDelayed",
  "shared-users": "sharedUsers",
  revoker: "revoker",
} as const;
const OPTIONAL_FLAGS = Object.keys(OPTIONAL) as readonly (keyof typeof OPTIONAL)[];

const options = {
  ...settings,
  unset: { kind: printable("A,B"), help: "set: the settings to remove, such as admin-group,revoker" },
  yes: { kind: toggle(), help: "do not ask before locking yourself out" },
  json: jsonOption,
  ...nodeOptions,
};

type IssuerOptions = Given<typeof options>;

export const issuer: CliCommand = verbCommand({
  name: "issuer",
  usage: "issuer add|set|ls|rm [ISSUER]",
  summary: "accept JSON Web Tokens (JWT) from an identity provider",
  options,
  verbs: {
    add: { takes: ["ISSUER"], flags: [...flagsOf(settings), "yes"], run: add },
    set: { takes: ["ISSUER"], flags: [...flagsOf(settings), "unset", "yes"], run: set },
    ls: { takes: [], run: list },
    rm: { takes: ["ISSUER"], flags: ["yes"], run: remove },
  },
  help: `Subcommands:
  issuer add ISSUER   accept its tokens; needs --audience, --algorithms, and --keys or --jwks-url
  issuer set ISSUER   change only the settings that you name; this closes its users' connections
  issuer ls           list the issuers
  issuer rm ISSUER    stop accepting its tokens

ISSUER must equal the iss claim of the tokens. Once the first issuer is added, clients must
authenticate. Several issuers need a --user-prefix each, or --shared-users. Adding an issuer again
replaces its settings, but keeps the restrictions that you omit.`,
  target: selectNode,
});

/**
 * Extracts the verification keys from a key file. The CLI does this itself, so that private keys are never
 * sent to the node.
 */
async function keysOf(file: string, algorithms: readonly string[]): Promise<unknown> {
  const { keysOfFile } = await import("../../services/security/issuers.ts");
  try {
    return keysOfFile(await fileBytes(file), algorithms);
  } catch (error) {
    throw error instanceof JangadaError ? new ClientFailure(error.code, oneLine(error.message)) : error;
  }
}

/** Sends the settings that the flags name, with `more` fields, and prints the warnings about them. */
async function send(
  base: URL,
  method: "PUT" | "PATCH",
  name: string,
  given: IssuerOptions,
  more: object,
): Promise<Wire.TrustedIssuer> {
  const body = {
    audience: given.audience,
    algorithms: given.algorithms && splitCommaList(given.algorithms),
    jwksUrl: given["jwks-url"],
    ...Object.fromEntries(OPTIONAL_FLAGS.map((flag) => [OPTIONAL[flag], given[flag]])),
    ...more,
  };
  const response = await unlessLockedOut(given, (force) =>
    call<Wire.TrustedIssuer>(
      base,
      `${method} access/issuers`,
      { closed: "boolean" },
      { query: { name, force }, body },
    ),
  );
  await noteClosed(base, response);
  // Warn if `--admin-group`, which takes one group, was given a list such as `a,b`. A comma after an equals
  // sign causes no warning, because an LDAP name such as `cn=a,dc=b` is a single group.
  if (/^[^=]*,/.test(given["admin-group"] ?? ""))
    await warn(["--admin-group takes one group, so the comma counts as a part of its name"]);
  await warn(response.warnings ?? []);
  if (given["forbid-delayed"] && !response.closed) await warn(stoppedDelayWarnings(base));
  return response;
}

async function add(base: URL, [name = ""]: readonly string[], given: IssuerOptions): Promise<void> {
  const { audience, algorithms, keys, "admin-group": adminGroup, "grants-claim": grantsClaim } = given;
  if (
    audience === undefined ||
    algorithms === undefined ||
    (keys === undefined) === (given["jwks-url"] === undefined)
  )
    throw new ConfigError("issuer add needs --audience, --algorithms, and either --keys or --jwks-url");
  const more = { keys: keys && (await keysOf(keys, splitCommaList(algorithms))) };
  const response = await send(base, "PUT", name, given, more);
  const admins = adminGroup ? `, and those with the group ${adminGroup} are administrators` : "";
  const grants = grantsClaim ? ` with the grants in their claim ${grantsClaim}` : "";
  await report(given, { name, ...response }, [`tokens of ${name} are accepted${grants}${admins}`]);
}

/** Returns the fields that `--unset` removes. Throws `ConfigError` for a setting that cannot be removed. */
function unsetFields(given: IssuerOptions): Record<string, null> {
  const fields: Record<string, null> = {};
  for (const word of splitCommaList(given.unset ?? "")) {
    const flag = OPTIONAL_FLAGS.find((one) => one === word.replace(/^--/, ""));
    if (flag === undefined) throw new ConfigError(`flag --unset: takes ${OPTIONAL_FLAGS.join(", ")}`);
    if (given[flag] !== undefined) throw new ConfigError(`flag --${flag}: not together with --unset ${flag}`);
    fields[OPTIONAL[flag]] = null;
  }
  return fields;
}

/** Returns the algorithms with which a new key file is read: those of the flag, or else the stored ones. */
async function algorithmsOf(
  base: URL,
  name: string,
  { algorithms }: IssuerOptions,
): Promise<readonly string[]> {
  if (algorithms !== undefined) return splitCommaList(algorithms);
  const stored = (await clientOf(base).issuers.list()).find((row) => row.name === name);
  if (stored === undefined)
    throw new ClientFailure("issuer_not_found", `there is no issuer ${oneLine(name)}`);
  return stored.algorithms;
}

async function set(base: URL, [name = ""]: readonly string[], given: IssuerOptions): Promise<void> {
  const unset = unsetFields(given);
  if (given.unset === undefined && flagsOf(settings).every((flag) => given[flag] === undefined))
    throw new ConfigError("issuer set needs a setting to change, such as --allow-delayed");
  const keys = given.keys && (await keysOf(given.keys, await algorithmsOf(base, name, given)));
  const response = await send(base, "PATCH", name, given, { keys, ...unset });
  await report(given, { name, ...response }, [`changed ${name}`]);
}

async function list(base: URL, _args: readonly string[], given: IssuerOptions): Promise<void> {
  for (const row of await clientOf(base).issuers.list()) {
    const keys = row.jwksUrl ?? (row.keys === undefined ? "shared secret" : "stored keys");
    const details = [
      row.adminGroup && `administrators: ${row.adminGroup}`,
      row.grantsClaim && `grants claim: ${row.grantsClaim}`,
      row.forbidDelayed && "no delayed messages",
      row.allowDelayed && "delayed messages may outlive tokens",
      row.revoker && `revoker: ${row.revoker}`,
      row.userPrefix && `user prefix: ${row.userPrefix}`,
      row.sharedUsers && "shared users",
    ].filter((detail) => typeof detail === "string");
    await report(given, row, [[row.name, row.audience, row.algorithms.join(","), keys, ...details]]);
  }
}

async function remove(base: URL, [name = ""]: readonly string[], given: IssuerOptions): Promise<void> {
  await unlessLockedOut(given, (force) => clientOf(base).issuers.delete(name, { force }));
  await report(given, { name }, [`removed ${name}`]);
  await warn(stoppedDelayWarnings(base));
}
