/** The settings of `jangada serve` as the options of `startBroker`: `--max-payload-bytes` is `maxPayloadBytes`. */

import { ConfigError } from "../base/errors.js";
import type { GivenMemory } from "../base/limits/limits.js";
import { configOf, defaultConfig, type ServeConfig } from "../config/config.js";
import { shown } from "../config/kinds.js";
import { suggestion } from "../config/nearest.js";
import { NAMED_SETTINGS, type NamedSetting } from "../config/settings.js";
import { Layer } from "../config/sources.js";

const MIB = 1024 * 1024;

export function optionOf(name: string): string {
  return name.replace(/-(.)/g, (_all, letter: string) => letter.toUpperCase());
}

const BY_OPTION: ReadonlyMap<string, NamedSetting> = new Map(
  [...NAMED_SETTINGS.values()]
    .filter(({ negated }) => !negated)
    .map((named) => [optionOf(named.name), named]),
);

/** The host takes these itself. */
const OTHER_OPTIONS = ["memory", "logger", "authenticate", "signal"];

/** A guest must not take a port that its host, or a second broker, may need. */
const FREE_PORTS = { mqttPort: 0, httpPort: 0, mqttsPort: 0, httpsPort: 0 };

/** Reads no variables, so that a test means the same in every shell. Throws `ConfigError`. */
export function configOfOptions(
  settings: Readonly<Record<string, unknown>>,
  warn: (warning: string) => void,
): ServeConfig {
  const layer = new Layer();
  for (const [option, value] of Object.entries(settings)) {
    const setting = BY_OPTION.get(option);
    if (setting === undefined) throw new ConfigError(`unknown option ${shown(option)}${hint(option)}`);
    layer.give(setting, value, `option ${option}`);
  }
  return configOf({ ...defaultConfig(), ...FREE_PORTS }, [layer], warn);
}

function hint(option: string): string {
  if (option === "port") return "; give mqttPort or httpPort";
  return suggestion(option, [...BY_OPTION.keys(), ...OTHER_OPTIONS]);
}

/** A node's messages name their remedies by flags, which a host program cannot give. */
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
      // The flags of a command in backquotes are still flags.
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
