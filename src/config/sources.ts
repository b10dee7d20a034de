/**
 * The sources of settings: flags, environment variables and the file. Each is read into a layer of checked values that remember where they
 * were written, for error messages.
 */
import { ConfigError } from "../base/errors.js";
import { type CommandLine, type FlagShape, parseFlags } from "./flags.js";
import { checkValue, type Kind, opposite, shown, warningOf } from "./kinds.js";
import { suggestion } from "./nearest.js";
import { withHome } from "./paths.js";
import type { ServeConfig, SettingKey } from "./serve-config.js";
import {
  CLIENT_VARIABLES,
  CONFIG_FILE,
  isOurVariable,
  NAMED_SETTINGS,
  type NamedSetting,
  SETTINGS,
  variableOf,
} from "./settings.js";
import { settingsIn, TILDE } from "./settings-file.js";

type Values = { -readonly [Key in SettingKey]?: ServeConfig[Key] };

/** The settings that one source gives, checked one by one. */
export class Layer {
  readonly values: Readonly<Values>;
  /** For values that are valid but probably not what was meant. */
  readonly warnings = new Map<SettingKey, string | undefined>();
  readonly #values: Values = {};
  readonly #places = new Map<SettingKey, string>();

  constructor() {
    this.values = this.#values;
  }

  /** Checks a value and keeps it; a later one of the same setting replaces it. Throws `ConfigError`. */
  give({ key, negated }: NamedSetting, raw: unknown, place: string): void {
    this.#keep(key, negated ? opposite(raw) : raw, place);
    this.#places.set(key, place);
    this.warnings.set(key, warningOf(SETTINGS[key].kind, raw, place));
  }

  /** `"flag --mqtt-port"`, or `undefined` when this source does not give the setting. */
  placeOf(key: SettingKey): string | undefined {
    return this.#places.get(key);
  }

  #keep<Key extends SettingKey>(key: Key, value: unknown, place: string): void {
    const kind: Kind<ServeConfig[Key]> = SETTINGS[key].kind;
    this.#values[key] = checkValue(kind, value, place);
  }
}

/** The configuration file, and the flag or variable that named it. */
export interface FileChoice {
  readonly path: string;
  readonly place: string;
}

/** A layer, and the file that its source names. */
export interface LayerWithFile {
  readonly layer: Layer;
  readonly file: FileChoice | undefined;
}

/** Splits the command line of `jangada serve`. Throws `ConfigError` for unknown flags. */
export function splitServeFlags(argv: readonly string[]): CommandLine {
  const shapes = new Map<string, FlagShape>(NAMED_SETTINGS).set(CONFIG_FILE.name, { isSwitch: false });
  return parseFlags(argv, shapes);
}

/** Settings from flags. Throws `ConfigError` for a bad value and for arguments, of which there are none. */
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
  if (extra !== undefined) throw new ConfigError(`serve takes flags only, not ${shown(extra)}`);
  return { layer, file };
}

/** Variables that describe a Kubernetes Service: `JANGADA_SERVICE_PORT`, `JANGADA_PORT_1883_TCP_ADDR`. */
const SERVICE_VARIABLE = /_SERVICE_(HOST|PORT)(_.*)?$|_PORT_\d+_(TCP|UDP|SCTP)(_.*)?$/;
const SERVICE_ADDRESS = /^(tcp|udp|sctp):\/\//;

/**
 * Kubernetes sets such variables in every container, with our prefix for a Service called `jangada`. For `jangada-mqtt` one even has the name
 * of a setting, and only its value tells them apart.
 */
function isOfService(variable: string, value: string): boolean {
  return SERVICE_VARIABLE.test(variable) || (variable.endsWith("_PORT") && SERVICE_ADDRESS.test(value));
}

/**
 * Settings from variables. An empty variable counts as not set (compose files make such). Throws `ConfigError` for a bad
 * value and for a `JANGADA_` variable that means nothing: a typing mistake must not pass for a default.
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

/** Settings from a YAML or JSON file. Throws `ConfigError`. */
export function layerOfFile(bytes: Uint8Array, path: string): Layer {
  const layer = new Layer();
  for (const [key, value] of settingsIn(bytes, path)) {
    const setting = NAMED_SETTINGS.get(key);
    if (setting === undefined) {
      throw new ConfigError(
        `unknown key ${shown(key)} in ${shown(path)}${suggestion(key, [...NAMED_SETTINGS.keys()])}`,
      );
    }
    const place = `key ${key} in ${shown(path)}`;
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
    // A guessed code page could name another directory. Such bytes in a comment do no harm.
    if ([value].flat().some((part) => typeof part === "string" && part.includes("\ufffd")))
      throw new ConfigError(
        `${place}: the value is not UTF-8 (a Windows code page?); save the file as UTF-8`,
      );
    refuseTwice(layer, setting, place);
    layer.give(setting, value, place);
  }
  return layer;
}

/** `auto-create` and `no-auto-create` side by side: order does not decide in variables and files, so neither counts. */
function refuseTwice(layer: Layer, { key }: NamedSetting, place: string): void {
  const other = layer.placeOf(key);
  if (other !== undefined) throw new ConfigError(`${place}: the setting is also given by ${other}`);
}
