/** Handles the flags and environment variables with which client commands locate a node and authenticate. */
import { resolve } from "node:path";
import { ConfigError } from "../../base/errors.ts";
import { path, printable } from "../../config/kinds.ts";
import type { LocalSecret } from "../../services/security/local-secret.ts";
import type { Given } from "../base/command.ts";
import { ClientFailure } from "../base/failure.ts";
import { askHidden } from "../base/hidden-input.ts";
import { chooseTls, tlsOptions } from "../tls/client-tls.ts";
import { actAs, type CliCredentials } from "./credentials.ts";
import { DEFAULT_URL, nodeUrl, urlOption } from "./http.ts";
import { DEFAULT_DIRECTORY, localNodes, namedDirectory, runningNode } from "./local-nodes.ts";

export const nodeOptions = {
  url: urlOption,
  user: {
    kind: printable("USER"),
    help: "authenticate as this user (or set JANGADA_USER); the password comes from JANGADA_PASSWORD or a prompt; to use a token instead, set JANGADA_TOKEN",
  },
  "data-dir": {
    kind: path(),
    help: `without other credentials, act as administrator by using the secret in this data directory (default: JANGADA_DATA_DIR, or ./${DEFAULT_DIRECTORY})`,
  },
  config: {
    kind: path("FILE"),
    help: "read the data directory's path from this settings file (or set JANGADA_CONFIG)",
  },
  ...tlsOptions,
};

export type NodeOptions = Given<typeof nodeOptions>;

export interface Target {
  readonly base: URL;
  /** The node's `mqtt://host:port` URL, if its addresses were read from the data directory. */
  readonly mqtt: string | undefined;
  readonly identity: CliCredentials;
}

/**
 * Sets the credentials and TLS options for all later requests, and returns the node's HTTP URL. `mayAsk`
 * allows prompting for a password. Throws `ConfigError` for invalid flags, and `ClientFailure` if no node is
 * found.
 */
export async function selectNode(given: NodeOptions, mayAsk = true): Promise<URL> {
  const { base, identity } = await resolveNodeTarget(given, mayAsk);
  await chooseTls(given, base.protocol === "https:");
  actAs(identity);
  return base;
}

/**
 * Determines which node a CLI command connects to, and with which credentials. Without `--url` or
 * `JANGADA_URL`, it uses the addresses that a running node has written to its data directory. `mayAsk` allows
 * prompting for a password.
 */
export async function resolveNodeTarget(given: NodeOptions, mayAsk = true): Promise<Target> {
  const named = await namedDirectory(given["data-dir"], given.config);
  const directory = named ?? DEFAULT_DIRECTORY;
  const hasUrl = Boolean(given.url ?? process.env["JANGADA_URL"]);
  const node = hasUrl ? undefined : await nodeOf(named);
  // Fail if no node is found in the data directory that `--data-dir` or `--config` names. Falling back to the
  // default URL could send the command to a different node.
  if (node === undefined && !hasUrl && (given["data-dir"] ?? given.config) !== undefined) {
    throw new ClientFailure(
      "unreachable",
      `no node runs with ${resolve(directory)}, or this account may not read it; try the node's account, or --url with --user`,
    );
  }
  return {
    base: nodeUrl(node === undefined ? given.url : `http://${node.http}`),
    mqtt: node && `mqtt://${node.mqtt}`,
    identity: (await namedIdentity(given.user, mayAsk)) ?? { by: "directory", directory },
  };
}

async function nodeOf(named: string | undefined): Promise<LocalSecret | undefined> {
  return named === undefined
    ? runningNode(DEFAULT_DIRECTORY, new URL(DEFAULT_URL).host)
    : localNodes(named)[0];
}

/**
 * Returns an environment variable without trailing line breaks, which a Kubernetes secret or an env file
 * saved on Windows may add.
 */
function variable(name: string): string | undefined {
  return process.env[name]?.replace(/[\r\n]+$/, "") || undefined;
}

async function namedIdentity(flag: string | undefined, mayAsk: boolean): Promise<CliCredentials | undefined> {
  const user = flag ?? variable("JANGADA_USER");
  const token = flag === undefined ? variable("JANGADA_TOKEN") : undefined;
  if (token !== undefined) {
    if (user !== undefined) throw new ConfigError("both JANGADA_USER and JANGADA_TOKEN are set: unset one");
    const bare = token.trim().replace(/^bearer +/i, "");
    // Check the bearer token syntax of RFC 6750, 2.1.
    if (!/^[\w.~+/-]+=*$/.test(bare))
      throw new ConfigError(
        "variable JANGADA_TOKEN: must be the token alone, without quotes, spaces or line breaks",
      );
    return { by: "token", token: bare };
  }
  if (user === undefined) return undefined;
  // Do not quote the value in the error, because it may be `user:password` as in curl.
  if (user.includes(":"))
    throw new ConfigError(
      "HTTP cannot carry a user's name with a colon; a password goes in JANGADA_PASSWORD",
    );
  const password =
    variable("JANGADA_PASSWORD") ?? (mayAsk ? (await askHidden([`Password of ${user}`]))?.[0] : undefined);
  if (password === undefined)
    throw new ConfigError("there is no terminal to ask for the password: set JANGADA_PASSWORD");
  return { by: "password", user, password };
}
