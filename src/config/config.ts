/**
 * Loads the configuration of `jangada serve` from flags, environment variables and a file, then validates and
 * freezes it. config/settings.ts lists the settings.
 */
import { systemCode } from "../../common/errors.ts";
import { ConfigError } from "../base/errors.ts";
import { checkTogether, type PlaceOf } from "./cross-checks.ts";
import { isLoopback } from "./hosts.ts";
import { RETENTION_KEYS, type ServeConfig, type SettingKey } from "./serve-config.ts";
import { SETTINGS, settingKeys } from "./settings.ts";
import {
  type FileChoice,
  Layer,
  layerOfFile,
  layerOfFlags,
  layerOfVariables,
  splitServeFlags,
} from "./sources.ts";

export type { Founder, ServeConfig } from "./serve-config.ts";

export interface ConfigSources {
  /** The command line after `serve`. */
  readonly argv: readonly string[];
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Returns a file's bytes or text; throws the errors of `node:fs`. */
  readonly readFile: (path: string) => Uint8Array | string;
  /** Called with a warning for each effective setting that is valid but probably a mistake. */
  readonly warn?: ((warning: string) => void) | undefined;
}

/** The configuration of `jangada serve` without flags, variables or file. */
export function defaultConfig(): ServeConfig {
  const defaults: { -readonly [Key in SettingKey]?: ServeConfig[Key] } = {};
  const take = <Key extends SettingKey>(key: Key): void => {
    defaults[key] = SETTINGS[key].defaultValue;
  };
  for (const key of settingKeys()) take(key);
  return defaults as ServeConfig;
}

/**
 * Loads the configuration. The order of precedence is flags, environment variables, file, defaults. All
 * values are validated, even overridden ones. Returns "help" if the command line asks for help. Throws
 * `ConfigError` with a one-line message.
 */
export function loadConfig({ argv, environment, readFile, warn }: ConfigSources): ServeConfig | "help" {
  const commandLine = splitServeFlags(argv);
  if (commandLine.help) return "help";
  const flags = layerOfFlags(commandLine);
  const variables = layerOfVariables(environment);
  const choice = flags.file ?? variables.file;
  const file = choice === undefined ? new Layer() : layerOfFile(bytesOf(choice, readFile), choice.path);

  return mergeConfig(defaultConfig(), [file, variables.layer, flags.layer], warn);
}

/**
 * Merges configuration layers over the defaults, with later layers taking precedence. Throws `ConfigError` if
 * settings conflict.
 */
export function mergeConfig(
  defaults: ServeConfig,
  layers: readonly Layer[],
  warn: ConfigSources["warn"],
): ServeConfig {
  const given: ServeConfig = Object.assign({ ...defaults }, ...layers.map(({ values }) => values));
  const placeOf: PlaceOf = (key) => layers.map((layer) => layer.placeOf(key)).findLast(Boolean);
  const config = { ...given, ...impliedBy(given, placeOf) };
  checkTogether(config, placeOf);
  const warnings = new Map(layers.flatMap((layer) => [...layer.warnings]));
  for (const warning of warnings.values()) if (warning !== undefined) warn?.(warning);
  return Object.freeze({
    ...config,
    initialCluster: Object.freeze([...config.initialCluster]),
    edgeOf: Object.freeze([...config.edgeOf]),
    corsOrigins: Object.freeze([...config.corsOrigins]),
    proxyProtocolFrom: Object.freeze([...config.proxyProtocolFrom]),
    httpHosts: Object.freeze([...config.httpHosts]),
  });
}

/** Returns the configuration values that are derived from other settings. */
function impliedBy(given: ServeConfig, placeOf: PlaceOf): Partial<ServeConfig> {
  const isAlone = given.initialCluster.length === 0 && given.joinUrl === null;
  const explicitRetention = RETENTION_KEYS.filter((key) => placeOf(key) !== undefined);
  return {
    ...(explicitRetention.length > 0 && { explicitRetention }),
    ...(placeOf("singleNode") === undefined ? { singleNode: isAlone } : {}),
    // An explicit `allow-anonymous: false` closes a node in a container, wherever its ports are published.
    ...(placeOf("allowAnonymous") !== undefined &&
      !given.allowAnonymous &&
      !isLoopback(given.host) && { publishedHost: null }),
  };
}

function bytesOf({ path, place }: FileChoice, readFile: ConfigSources["readFile"]): Uint8Array {
  try {
    return Buffer.from(readFile(path));
  } catch (cause) {
    const code = systemCode(cause) || "unreadable";
    const reason = code === "ENOENT" ? "there is no such file" : `the file cannot be read (${code})`;
    throw new ConfigError(`${place}: ${reason}: ${JSON.stringify(path)}`);
  }
}
