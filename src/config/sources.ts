/**
 * Reads settings from flags, environment variables and the configuration file. Each source becomes a layer of
 * validated values, which records where each was given for use in error messages.
 */
import { ConfigError } from "../base/errors.ts";
import { type CommandLine, type FlagShape, parseFlags } from "./flags.ts";
import { checkValue, opposite, quoteValue, type SettingKind, warningOf } from "./kinds.ts";
import { suggestion } from "./nearest.ts";
import { withHome } from "./paths.ts";
import type { ServeConfig, SettingKey } from "./serve-config.ts";
import {
  CLIENT_VARIABLES,
  CONFIG_FILE,
  isOurVariable,
  NAMED_SETTINGS,
  type NamedSetting,
  SETTINGS,
  variableOf,
} from "./settings.ts";
import { settingsIn, TILDE } from "./settings-file.ts";

type Values = { -readonly [Key in SettingKey]?: ServeConfig[Key] };

/** The validated settings from one source, such as flags, environment variables or the configuration file. */
export class Layer {
  readonly values: Readonly<Values>;
  /** The warnings about values that are valid but probably a mistake, by setting. */
  readonly warnings = new Map<SettingKey, string | undefined>();
  readonly #values: Values = {};
  readonly #places = new Map<SettingKey, string>();

  constructor() {
    this.values = this.#values;
  }

  /**
   * Validates and stores a setting's value, replacing any earlier one. Throws `ConfigError` if it is invalid.
   */
  give({ key, negated }: NamedSetting, raw: unknown, place: string): void {
    this.#keep(key, negated ? opposite(raw) : raw, place);
    this.#places.set(key, place);
    this.warnings.set(key, warningOf(SETTINGS[key].kind, raw, place));
  }

  /**
   * Returns where the setting `key` was given, such as `"flag --mqtt-port"`, for use in error messages.
   * Returns `undefined` if this set of values (from the flags, the environment or the file) does not include
   * it.
   */
  placeOf(key: SettingKey): string | undefined {
    return this.#places.get(key);
  }

  #keep<Key extends SettingKey>(key: Key, value: unknown, place: string): void {
    const kind: SettingKind<ServeConfig[Key]> = SETTINGS[key].kind;
    this.#values[key] = checkValue(kind, value, place);
  }
}

/** The configuration file, and the flag or variable that named it. */
export interface FileChoice {
  readonly path: string;
  readonly place: string;
}

/** The settings from flags or environment variables, and the configuration file that they name, if any. */
export interface LayerWithFile {
  readonly layer: Layer;
  readonly file: FileChoice | undefined;
}

/** Splits the command line of `jangada serve`. Throws `ConfigError` for unknown flags. */
export function splitServeFlags(argv: readonly string[]): CommandLine {
  const shapes = new Map<string, FlagShape>(NAMED_SETTINGS).set(CONFIG_FILE.name, { isSwitch: false });
  return parseFlags(argv, shapes);
}

/**
 * Reads the settings from command-line flags. Throws `ConfigError` for an invalid value or any positional
 * argument.
 */
export function layerOfFlags({ flags, positionals }: CommandLine): LayerWithFile {
  const layer = new Layer();
  let file: FileChoice | undefined;
  for (const { name, value } of flags) {
    const place = `flag --${name}`;
    const setting = NAMED_SETTINGS.get(name);
    if (setting !== undefined) layer.give(setting, value, place);
    else file = { path: withHome(value), place };
  }
  const [extra] = positionals;
  if (extra !== undefined) throw new ConfigError(`serve takes flags only, not ${quoteValue(extra)}`);
  return { layer, file };
}

/** Variables that describe a Kubernetes Service: `JANGADA_SERVICE_PORT`, `JANGADA_PORT_1883_TCP_ADDR`. */
const SERVICE_VARIABLE = /_SERVICE_(HOST|PORT)(_.*)?$|_PORT_\d+_(TCP|UDP|SCTP)(_.*)?$/;
const SERVICE_ADDRESS = /^(tcp|udp|sctp):\/\//;

/**
 * Returns whether Kubernetes injected this environment variable to describe a Service. Such a variable can
 * have the same name as a Jangada setting, so its value is checked too. For example, a Service named
 * `jangada-mqtt` produces `JANGADA_MQTT_PORT=tcp://...`.
 */
function isOfService(variable: string, value: string): boolean {
  return SERVICE_VARIABLE.test(variable) || (variable.endsWith("_PORT") && SERVICE_ADDRESS.test(value));
}

/**
 * Reads the settings from environment variables. An empty variable, which Compose files often produce, counts
 * as unset. Throws `ConfigError` for an invalid value or an unknown `JANGADA_` variable, so that a typo does
 * not silently leave the default in effect.
 */
export function layerOfVariables(environment: Readonly<Record<string, string | undefined>>): LayerWithFile {
  const byVariable = new Map([...NAMED_SETTINGS.values()].map((named) => [variableOf(named.name), named]));
  const fileVariable = variableOf(CONFIG_FILE.name);
  const known = [...byVariable.keys(), fileVariable, ...CLIENT_VARIABLES];
  const layer = new Layer();
  let file: FileChoice | undefined;
  for (const [variable, value] of Object.entries(environment)) {
    if (!isOurVariable(variable) || isOfService(variable, value ?? "")) continue;
    if (!known.includes(variable)) {
      throw new ConfigError(`unknown variable ${variable}${suggestion(variable, known)}`);
    }
    if (value === undefined || value === "") continue;
    const place = `variable ${variable}`;
    const setting = byVariable.get(variable);
    if (setting !== undefined) {
      refuseTwice(layer, setting, place);
      layer.give(setting, value, place);
    } else if (variable === fileVariable) file = { path: withHome(value), place };
  }
  return { layer, file };
}

/**
 * Reads the settings from a YAML or JSON file. Throws `ConfigError` for an unknown key or an invalid value.
 */
export function layerOfFile(bytes: Uint8Array, path: string): Layer {
  const layer = new Layer();
  for (const [key, value] of settingsIn(bytes, path)) {
    const setting = NAMED_SETTINGS.get(key);
    if (setting === undefined) {
      throw new ConfigError(
        `unknown key ${quoteValue(key)} in ${quoteValue(path)}${suggestion(key, [...NAMED_SETTINGS.keys()])}`,
      );
    }
    const place = `key ${key} in ${quoteValue(path)}`;
    const isUnset = value === null || value === TILDE;
    if (isUnset && Array.isArray(SETTINGS[setting.key].defaultValue))
      throw new ConfigError(
        `${place}: has no value; write [] for an empty list, and put a # in quotes so that it is not read as a comment: "#"`,
      );
    if (value === TILDE && setting.key === "dataDir")
      layer.warnings.set(
        setting.key,
        `${place}: a bare ~ means "not set" in YAML, so the default is used; write ~/jangada for a folder in the home directory`,
      );
    if (isUnset) continue;
    refuseTwice(layer, setting, place);
    layer.give(setting, value, place);
  }
  return layer;
}

/**
 * Throws if the environment or the configuration file gives the same setting twice, as with `auto-create` and
 * `no-auto-create`. On the command line the last flag wins, but variables and file keys have no such order.
 */
function refuseTwice(layer: Layer, { key }: NamedSetting, place: string): void {
  const other = layer.placeOf(key);
  if (other !== undefined) throw new ConfigError(`${place}: the setting is also given by ${other}`);
}
