/** The nodes whose data directories this program can read, and the addresses to which their secrets may go. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { asError } from "../../../common/errors.js";
import { yamlText } from "../../config/encoding.js";
import { SETTINGS } from "../../config/settings.js";
import { ConfigError } from "../../errors.js";
import { LOCAL_SECRET_FILE, type LocalSecret, readLocalSecret } from "../../security/local-secret.js";

export const DEFAULT_DIRECTORY: string = SETTINGS.dataDir.defaultValue;

/** The data directory that a flag, a variable or the config file names, in the order of `serve`. Throws `ConfigError` for a bad `--config`. */
export async function namedDirectory(flag?: string, configFlag?: string): Promise<string | undefined> {
  const named = flag ?? (process.env["JANGADA_DATA_DIR"] || undefined);
  const path = configFlag ?? process.env["JANGADA_CONFIG"];
  if (named !== undefined || !path) return named;
  const { layerOfFile } = await import("../../config/sources.js");
  try {
    return layerOfFile(yamlText(readFileSync(path)), { path, place: "" }).values.dataDir ?? DEFAULT_DIRECTORY;
  } catch (error) {
    // The variable may be set for a whole machine, whose other accounts cannot read the file.
    if (configFlag === undefined) return undefined;
    throw new ConfigError(`flag --config: ${asError(error).message}`);
  }
}

/**
 * The node of the directory and those that `npm run cluster` keeps below it. The newest comes first: a node that was killed leaves its
 * file behind, and another may have its port by now.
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

function numberedIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory).flatMap((name) => (/^\d$/.test(name) ? [join(directory, name)] : []));
  } catch {
    return [];
  }
}

const DEFAULT_PORTS = { http: 80, mqtt: 1883 } as const;

/** The secret of the node that listens at `url`, and the `host:port` to send it to. It is read anew: each start of a node changes it. */
export function localSecretFor(
  directory: string,
  url: URL,
): { readonly secret: string; readonly host: string } | undefined {
  const protocol = url.protocol.slice(0, -1);
  if (protocol !== "http" && protocol !== "mqtt") return undefined;
  const port = url.port || DEFAULT_PORTS[protocol];
  // Another program may listen on the other loopback address, so the name is replaced by the address that the node has.
  const names = url.hostname === "localhost" ? ["127.0.0.1", "[::1]"] : [url.hostname];
  const node = localNodes(directory).find((one) => names.some((name) => one[protocol] === `${name}:${port}`));
  return node && { secret: node.secret, host: node[protocol] };
}
