/**
 * Maps the settings of `jangada serve` to the options of `startBroker`, for example `--max-payload-bytes` to
 * `maxPayloadBytes`.
 */

import { ConfigError } from "../base/errors.ts";
import type { GivenMemory } from "../base/limits/limits.ts";
import { defaultConfig, mergeConfig, type ServeConfig } from "../config/config.ts";
import { quoteValue } from "../config/kinds.ts";
import { suggestion } from "../config/nearest.ts";
import { peerSettings } from "../config/peer-address.ts";
import { NAMED_SETTINGS, type NamedSetting } from "../config/settings.ts";
import { Layer } from "../config/sources.ts";

const MIB = 1024 * 1024;

export function optionOf(name: string): string {
  return name.replace(/-(.)/g, (_all, letter: string) => letter.toUpperCase());
}

const BY_OPTION: ReadonlyMap<string, NamedSetting> = new Map(
  [...NAMED_SETTINGS.values()]
    .filter(({ negated }) => !negated)
    .map((named) => [optionOf(named.name), named]),
);

/** The `startBroker` options that are handled in the application's thread, and are not node settings. */
const OTHER_OPTIONS = ["logger", "authenticate", "signal", "topics"];

/**
 * An embedded broker picks free ports by default, so that it cannot conflict with the application or another
 * broker.
 */
const FREE_PORTS = { mqttPort: 0, httpPort: 0, mqttsPort: 0, httpsPort: 0 };

/**
 * Builds a node's configuration from the `startBroker` options. It ignores environment variables, so that
 * tests behave the same in every shell. Throws `ConfigError` for an invalid option.
 */
export function configOfOptions(
  settings: Readonly<Record<string, unknown>>,
  warn: (warning: string) => void,
): ServeConfig {
  const layer = new Layer();
  for (const [option, value] of Object.entries(settings)) {
    const setting = BY_OPTION.get(option);
    if (setting === undefined) throw new ConfigError(`unknown option ${quoteValue(option)}${hint(option)}`);
    layer.give(setting, value, `option ${option}`);
  }
  const config = mergeConfig({ ...defaultConfig(), ...FREE_PORTS }, [layer], warn);
  return isForOthers(config, settings) ? config : Object.freeze({ ...config, isPrivate: true });
}

/**
 * Returns whether the app has asked to serve other programs, by naming a port for clients. A peer port counts if
 * there is no cluster secret, because the other nodes then join without credentials.
 */
function isForOthers(config: ServeConfig, settings: Readonly<Record<string, unknown>>): boolean {
  const takesAnyPeer = peerSettings(config) !== null && config.clusterSecretFile === null;
  return takesAnyPeer || Object.keys(FREE_PORTS).some((port) => port in settings);
}

function hint(option: string): string {
  if (option === "port") return "; give mqttPort or httpPort";
  return suggestion(option, [...BY_OPTION.keys(), ...OTHER_OPTIONS]);
}

/**
 * Rewrites the CLI flags in a node's message as `startBroker` option names, because an embedding application
 * cannot pass flags.
 */
export function withOptionNames(text: string): string {
  return text
    .replace(
      /start it with NODE_OPTIONS=(--max-old-space-size)=(\d+)/,
      "give that in the option memory. If the program has $1, raise that to $2",
    )
    .replace(
      /give the node more memory$/,
      "raise the option memory, and --max-old-space-size if the program has it",
    )
    .replace(/(?<![\w-])--([a-z]+(?:-[a-z]+)*)/g, (flag, name: string, at: number, whole: string) => {
      // Leave flags inside backticks unchanged, because they belong to a quoted CLI command.
      const isInCommand = whole.slice(0, at).split("`").length % 2 === 0;
      return !isInCommand && BY_OPTION.has(optionOf(name)) ? optionOf(name) : flag;
    });
}

export function heapWarnings(asked: GivenMemory, got: GivenMemory): string[] {
  const askedMib = Math.floor(asked.heapBytes / MIB);
  const gotMib = Math.floor(got.heapBytes / MIB);
  if (gotMib >= askedMib) return [];
  return [
    `the program's --max-old-space-size limits the broker's heap to ${gotMib} MiB, where the option memory allows ${askedMib} MiB: raise the flag, or lower the option`,
  ];
}
