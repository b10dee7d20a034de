/**
 * Finds local nodes through their data directories, and ensures that a node's local secret is sent only to
 * that node's address.
 */
import { readdirSync, statSync } from "node:fs";
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { asError } from "../../../common/errors.js";
import { ConfigError } from "../../base/errors.js";
import { isLoopback } from "../../config/hosts.js";
import { readUpTo } from "../../config/paths.js";
import { SETTINGS } from "../../config/settings.js";
import {
  LOCAL_SECRET_FILE,
  type LocalSecret,
  readLocalSecret,
} from "../../services/security/local-secret.js";
import { pathIn } from "../tls/client-tls.js";

export const DEFAULT_DIRECTORY: string = SETTINGS.dataDir.defaultValue;

/**
 * Returns the data directory set by a flag, an environment variable or the settings file, with the same
 * precedence as `serve`. Throws `ConfigError` if the `--config` file is unreadable or invalid.
 */
export async function namedDirectory(flag?: string, configFlag?: string): Promise<string | undefined> {
  const named = flag ?? pathIn("JANGADA_DATA_DIR");
  const path = configFlag ?? pathIn("JANGADA_CONFIG");
  if (named !== undefined || !path) return named;
  const { layerOfFile } = await import("../../config/sources.js");
  const { SETTINGS_FILE_BYTES_MAX } = await import("../../config/settings-file.js");
  try {
    return layerOfFile(readUpTo(path, SETTINGS_FILE_BYTES_MAX), path).values.dataDir ?? DEFAULT_DIRECTORY;
  } catch (error) {
    // Ignore an unusable settings file if it was named by `JANGADA_CONFIG` and not by `--config`. The
    // variable may be set system-wide although only some accounts can read the file.
    if (configFlag === undefined) return undefined;
    throw new ConfigError(`flag --config: ${asError(error).message}`);
  }
}

/**
 * Returns the addresses and administrator secrets that nodes have written to the data directory `directory`,
 * or to the subdirectories that `npm run cluster` creates. The most recent comes first, because a killed node
 * leaves stale details behind, and another node may now have its port.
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
 * Finds a running node from the addresses recorded in a data directory. `usualAddress` is the HTTP address
 * that the caller would use otherwise, and is tried first. Returns `undefined` if no node is running, or if
 * `usualAddress` is the only recorded address.
 *
 * Each port is probed, because a killed node leaves its address behind. Only this machine's addresses are
 * accepted, so that an untrusted directory cannot redirect credentials elsewhere.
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
 * Returns the local secret of the node that listens at `url`, and the `host:port` to send it to. The secret
 * is read on every call, because it changes whenever the node starts.
 */
export function localSecretFor(
  directory: string,
  url: URL,
): { readonly secret: string; readonly host: string } | undefined {
  const protocol = url.protocol.slice(0, -1);
  if (protocol !== "http" && protocol !== "mqtt") return undefined;
  const port = url.port || DEFAULT_PORTS[protocol];
  // Resolve `localhost` to whichever of 127.0.0.1 and [::1] the node listens on. Another program could be
  // listening on the other address, and must not receive the node's secret.
  const names = url.hostname === "localhost" ? ["127.0.0.1", "[::1]"] : [url.hostname];
  const node = localNodes(directory).find((one) => names.some((name) => one[protocol] === `${name}:${port}`));
  return node && { secret: node.secret, host: node[protocol] };
}
