/**
 * Finds the nodes on this machine. A running node writes its addresses and an administrator secret to its
 * data directory, where the CLI reads them. This module ensures that each secret is sent only to the node
 * that wrote it.
 */
import { readdirSync, statSync } from "node:fs";
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { asError } from "../../../common/errors.ts";
import { ConfigError } from "../../base/errors.ts";
import { isLoopback } from "../../config/hosts.ts";
import { readUpTo } from "../../config/paths.ts";
import {
  LOCAL_SECRET_FILE,
  type LocalSecret,
  readLocalSecret,
} from "../../services/security/local-secret.ts";
import { pathIn } from "../tls/client-tls.ts";

/** The default of `--data-dir`. A test compares it with the table of settings, which is slow to load. */
export const DEFAULT_DIRECTORY = "data";

/**
 * Returns the data directory set by a flag, an environment variable or the settings file, with the same
 * precedence as `serve`. Throws `ConfigError` if the `--config` file is unreadable or invalid.
 */
export async function namedDirectory(flag?: string, configFlag?: string): Promise<string | undefined> {
  const named = flag ?? pathIn("JANGADA_DATA_DIR");
  const path = configFlag ?? pathIn("JANGADA_CONFIG");
  if (named !== undefined || !path) return named;
  const { layerOfFile } = await import("../../config/sources.ts");
  const { SETTINGS_FILE_BYTES_MAX } = await import("../../config/settings-file.ts");
  try {
    return layerOfFile(readUpTo(path, SETTINGS_FILE_BYTES_MAX), path).values.dataDir ?? DEFAULT_DIRECTORY;
  } catch (error) {
    // Ignore an unreadable or invalid settings file, unless the user named it with `--config`.
    // `JANGADA_CONFIG` may be set system-wide, and must not break the CLI for accounts that cannot read the
    // file.
    if (configFlag === undefined) return undefined;
    throw new ConfigError(`flag --config: ${asError(error).message}`);
  }
}

/**
 * Returns the addresses and administrator secrets that nodes have written to `directory`, or to the
 * subdirectories that `npm run cluster` creates. The newest entry comes first. If a killed node has left an
 * entry for a port that another node now uses, callers thus find the running node first.
 */
export function localNodes(directory: string): readonly LocalSecret[] {
  return [directory, ...numberedIn(directory), ...numberedIn(join(directory, "cluster"))]
    .flatMap((place) => {
      try {
        const { mtimeMs } = statSync(join(place, LOCAL_SECRET_FILE));
        const node = readLocalSecret(place);
        return node === null ? [] : [{ node, mtimeMs }];
      } catch {
        return [];
      }
    })
    .sort((one, other) => other.mtimeMs - one.mtimeMs)
    .map(({ node }) => node);
}

/**
 * Finds a running node from the addresses recorded in the data directory `directory`, and returns them with
 * its administrator secret. Addresses of other machines are ignored, so that a forged file cannot make the
 * CLI send credentials there.
 *
 * `usualAddress` is the caller's default, and is tried first. Returns `undefined` if no node is listening, or
 * if the directory records only that default.
 */
export async function runningNode(directory: string, usualAddress: string): Promise<LocalSecret | undefined> {
  const nodes = localNodes(directory);
  const usual = nodes.filter(({ http }) => http === usualAddress);
  if (usual.length === nodes.length) return undefined;
  for (const node of new Set([...usual, ...nodes])) {
    if (ownEndpoint(node.mqtt) !== undefined && (await listens(node.http))) return node;
  }
  return undefined;
}

function ownEndpoint(address: string): { readonly host: string; readonly port: number } | undefined {
  const [, ip6, ip4, port] = /^(?:\[([\da-f:]+)\]|([\d.]+)):(\d{1,5})$/i.exec(address) ?? [];
  const host = ip6 ?? ip4;
  if (host === undefined || Number(port) > 65_535) return undefined;
  const isOwn =
    isLoopback(host) ||
    Object.values(networkInterfaces()).some((all) => all?.some((one) => one.address === host));
  return isOwn ? { host, port: Number(port) } : undefined;
}

/**
 * The timeout for probing a local port. A local connection is accepted or refused immediately, unless a
 * firewall drops it.
 */
const PROBE_MS_MAX = 1_000;

async function listens(address: string): Promise<boolean> {
  const endpoint = ownEndpoint(address);
  if (endpoint === undefined) return false;
  const socket = connect({ ...endpoint, timeout: PROBE_MS_MAX });
  return await new Promise<boolean>((resolve) => {
    socket.on("connect", () => resolve(true));
    for (const failure of ["error", "timeout"]) socket.on(failure, () => resolve(false));
  }).finally(() => socket.destroy());
}

function numberedIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory).flatMap((name) => (/^\d$/.test(name) ? [join(directory, name)] : []));
  } catch {
    return [];
  }
}

const DEFAULT_PORTS = { http: 80, mqtt: 1883 } as const;

/**
 * Returns the administrator secret that the node at `url` has written to its data directory, and the
 * `host:port` to send that secret to. The secret is not cached, because the node generates a new one whenever
 * it starts.
 */
export function localSecretFor(
  directory: string,
  url: URL,
): { readonly secret: string; readonly host: string } | undefined {
  const protocol = url.protocol.slice(0, -1);
  if (protocol !== "http" && protocol !== "mqtt") return undefined;
  const port = url.port || DEFAULT_PORTS[protocol];
  // `localhost` can mean 127.0.0.1 or [::1], so find out which of them the node listens on. The node's
  // administrator secret must go only to that address, because another program could be listening on the
  // other.
  const names = url.hostname === "localhost" ? ["127.0.0.1", "[::1]"] : [url.hostname];
  const node = localNodes(directory).find((one) => names.some((name) => one[protocol] === `${name}:${port}`));
  return node && { secret: node.secret, host: node[protocol] };
}
