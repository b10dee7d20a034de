/**
 * Parses the `--config` file into names and values. If the file is recognizably in another format, the error
 * says which.
 */
import yaml from "js-yaml";
import { formatExactBytes } from "../../common/units.ts";
import { ConfigError } from "../base/errors.ts";
import { decodeText } from "./encoding.ts";
import { quoteValue } from "./kinds.ts";
import { parseYaml, pastedFault, YamlError } from "./yaml.ts";

/** The maximum size of a configuration file. All settings with comments take only a few KiB. */
export const SETTINGS_FILE_BYTES_MAX = 128 * 1024;

/**
 * The value that stands for an unquoted `~` in a configuration file. YAML reads `~` as null, but the user may
 * have meant the home directory. Keeping it distinct from `null` allows a warning about that.
 */
export const TILDE = Symbol("~");

/** YAML 1.2's core schema. It replaces js-yaml's integers, which also include `0b1` and `-0x1`, and its null. */
const SCHEMA = yaml.CORE_SCHEMA.extend({
  implicit: [
    new yaml.Type("tag:yaml.org,2002:null", {
      kind: "scalar",
      resolve: (text) => /^(~|null|Null|NULL|)$/.test(text ?? ""),
      construct: (text) => (text === "~" ? TILDE : null),
    }),
    new yaml.Type("tag:yaml.org,2002:int", {
      kind: "scalar",
      resolve: (text) => /^([-+]?\d+|0o[0-7]+|0x[\da-fA-F]+)$/.test(text),
      construct: Number,
    }),
  ],
});

/** Maps options of mosquitto.conf(5) to the equivalent Jangada setting or command. */
const OF_MOSQUITTO: Readonly<Record<string, string>> = {
  listener: "mqtt-port and host",
  port: "mqtt-port",
  bind_address: "host",
  allow_anonymous: "allow-anonymous",
  persistence_location: "data-dir",
  certfile: "tls-cert",
  keyfile: "tls-key",
  cafile: "tls-client-ca",
  max_connections: "max-connections",
  max_keepalive: "max-keep-alive",
  message_size_limit: "max-payload-bytes",
  persistent_client_expiration: "max-session-expiry",
  sys_interval: "sys-interval",
  log_type: "log-level",
  password_file: "jangada access import --passwords FILE",
  acl_file: "jangada access import --acl FILE",
};
/**
 * Matches some options that only mosquitto has. Finding one in the settings file shows that the user has
 * passed a mosquitto.conf by mistake. Options with a Jangada equivalent are in `OF_MOSQUITTO` instead.
 */
const MOSQUITTO_ONLY = /^(persistence|pid_file|log_dest|include_dir|per_listener_settings|connection)$/;

const FORM = 'must be a list of "name: value" lines';

/**
 * Diagnoses a configuration file that is not a YAML mapping. Returns an explanation if it recognizes another
 * format or a common mistake.
 */
function otherFormat(text: string): string | undefined {
  const lines = text.split("\n").map((line) => line.trim());
  const options = [...new Set(lines.flatMap((line) => /^([a-z_]+)[ \t]+[^\s:=]/.exec(line)?.[1] ?? []))];
  const known = options.filter((option) => Object.hasOwn(OF_MOSQUITTO, option));
  if (known.length > 0 || options.some((option) => MOSQUITTO_ONLY.test(option))) {
    const instead = known.map((option) => `; for ${option} use ${OF_MOSQUITTO[option]}`).join("");
    return `is a mosquitto configuration, from which "jangada import mosquitto FILE" makes a settings file. Or write a YAML file with lines such as "mqtt-port: 1883" (jangada help serve lists the settings)${instead}`;
  }
  const at = (form: RegExp): number => lines.findIndex((line) => form.test(line)) + 1;
  if (at(/^(export )?JANGADA_\w+=/) > 0)
    return "is a list of environment variables; give it to your shell, to systemd as EnvironmentFile or to docker as --env-file";
  const faults = [
    [at(/^[\w-]+\s*=/), 'has "=" as in TOML or INI; write "name: value"'],
    [at(/^[\w-]+:[^\s]/), "needs a space after its colon"],
    [at(/^--[a-z]/), 'is a flag; write "name: value", without the dashes'],
    [at(/^(\/\/|\/\*|;)/), "is a comment of another format; comments begin with #"],
  ] as const;
  const [line, fault] = faults.find(([found]) => found > 0) ?? [];
  return fault === undefined ? pastedFault(text) : `${FORM}, but line ${line} ${fault}`;
}

/**
 * Parses a YAML or JSON configuration file into name-value pairs. Throws `ConfigError` if it is malformed.
 */
export function settingsIn(bytes: Uint8Array, path: string): [name: string, value: unknown][] {
  const refusal = (reason: string): ConfigError => new ConfigError(`file ${quoteValue(path)}: ${reason}`);
  if (bytes.length > SETTINGS_FILE_BYTES_MAX)
    throw refusal(
      `is larger than ${formatExactBytes(SETTINGS_FILE_BYTES_MAX)}, the limit for a file of settings; check that it is the right file`,
    );
  const text = decodeText(bytes, refusal);
  let content: unknown;
  try {
    content = parseYaml(text, { schema: SCHEMA });
  } catch (error) {
    throw error instanceof YamlError ? refusal(otherFormat(text) ?? error.message) : error;
  }
  if (content === undefined || content === null || content === TILDE) return [];
  if (typeof content !== "object" || Array.isArray(content)) throw refusal(otherFormat(text) ?? FORM);
  const other = Object.keys(content).some((name) => /\s/.test(name)) && otherFormat(text);
  if (other) throw refusal(other);
  if (expandsTooFar(content)) throw refusal("is too large once its aliases are written out");
  return Object.entries(content);
}

/** Returns whether aliases make the content far larger than any file, so that quoting it could exhaust the heap. */
function expandsTooFar(content: object): boolean {
  const values: unknown[] = [content];
  let size = 0;
  for (const value of values) {
    if (typeof value !== "object" || value === null) continue;
    for (const [key, inner] of Object.entries(value)) {
      size += 1 + key.length + (typeof inner === "string" ? inner.length : 0);
      values.push(inner);
    }
    if (size > 4 * SETTINGS_FILE_BYTES_MAX) return true;
  }
  return false;
}
