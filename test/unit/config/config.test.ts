/** Tests loading the configuration. Flags override environment variables, which override the file. Each error is a single line. */

import { describe, expect, it, test } from "vitest";
import { formatDurationMs, formatExactBytes, parseBytes, readDuration } from "../../../common/units.ts";
import { ConfigError } from "../../../src/base/errors.ts";
import {
  type ConfigSources,
  defaultConfig,
  loadConfig,
  type ServeConfig,
} from "../../../src/config/config.ts";
import { settingsHelp } from "../../../src/config/help.ts";
import { isLoopback } from "../../../src/config/hosts.ts";
import { nearestWord } from "../../../src/config/nearest.ts";
import { SETTINGS, settingKeys, variableOf } from "../../../src/config/settings.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { also, other } from "./values.ts";

/** `files` maps paths to contents. No other file exists. */
function load(
  argv: string[] = [],
  environment: ConfigSources["environment"] = {},
  files: Record<string, string> = {},
): ServeConfig {
  const readFile = (path: string): string => {
    const text = files[path];
    if (text === undefined)
      throw Object.assign(new Error("no"), { code: path === "dir" ? "EISDIR" : "ENOENT" });
    return text;
  };
  const config = loadConfig({ argv, environment, readFile });
  if (config === "help") throw new Error("asked for help");
  return config;
}

function complaint(...sources: Parameters<typeof load>): string {
  try {
    load(...sources);
  } catch (error) {
    expect(error).toBeInstanceOf(ConfigError);
    const { message } = error as ConfigError;
    expect(message, "one line").not.toMatch(/[\n\r]/);
    return message;
  }
  throw new Error(`no complaint about ${JSON.stringify(sources)}`);
}

describe("configuration sources", () => {
  it("with no settings, the defaults apply", () => {
    expect(load()).toEqual(defaultConfig());
  });

  it("the loaded configuration is frozen", () => {
    const config = load();
    expect(Object.isFrozen(config)).toBe(true);
    expect(Object.isFrozen(config.corsOrigins)).toBe(true);
    expect(Object.isFrozen(config.initialCluster)).toBe(true);
  });

  it("a flag overrides a variable, and a variable overrides the file", () => {
    const files = { "j.yaml": "mqtt-port: 1\nhttp-port: 2\nnode-id: 3\n" };
    const environment = { JANGADA_CONFIG: "j.yaml", JANGADA_MQTT_PORT: "11", JANGADA_HTTP_PORT: "12" };
    const { mqttPort, httpPort, nodeId } = load(["--mqtt-port", "111"], environment, files);
    expect({ mqttPort, httpPort, nodeId }).toEqual({ mqttPort: 111, httpPort: 12, nodeId: "3" });
  });

  it("--config overrides JANGADA_CONFIG", () => {
    const files = { a: "mqtt-port: 1", b: "mqtt-port: 2" };
    expect(load(["--config=b"], { JANGADA_CONFIG: "a" }, files).mqttPort).toBe(2);
  });

  it("the file may be JSON, empty, or only comments", () => {
    expect(load(["--config", "f"], {}, { f: '{"mqtt-port": 7, "auto-create": false}' })).toMatchObject({
      mqttPort: 7,
      autoCreate: false,
    });
    expect(load(["--config", "f"], {}, { f: "" })).toEqual(defaultConfig());
    expect(load(["--config", "f"], {}, { f: "# nothing\n" })).toEqual(defaultConfig());
  });

  it("an empty variable or key counts as unset", () => {
    expect(load([], { JANGADA_MQTT_PORT: "" }).mqttPort).toBe(1883);
    expect(load(["--config", "f"], {}, { f: "mqtt-port:\n" }).mqttPort).toBe(1883);
  });

  it("variables of other programs and of the CLI client are ignored", () => {
    const environment = {
      PATH: "/bin",
      JANGADA_URL: "http://x",
      JANGADA_MQTT_URL: "mqtt://x",
      JANGADA_USER: "x",
      JANGADA_PASSWORD: "x",
      JANGADA_TOKEN: "x",
      MQTT_PORT: "x",
    };
    expect(load([], environment)).toEqual(defaultConfig());
  });

  it("the last value of a repeated flag wins", () => {
    expect(load(["--mqtt-port", "1", "--mqtt-port=2"]).mqttPort).toBe(2);
  });

  it("--help and -h request help, even next to an unknown flag", () => {
    const readFile = (): string => "";
    expect(loadConfig({ argv: ["--help", "--nonsense"], environment: {}, readFile })).toBe("help");
    expect(loadConfig({ argv: ["-h"], environment: {}, readFile })).toBe("help");
  });

  test.each(Object.entries(other))(
    "%s can be set by a flag, a variable or the file",
    (key, [text, value]) => {
      const { name } = SETTINGS[key as keyof typeof SETTINGS];
      const more = also[key as keyof ServeConfig] ?? [];
      const quoted = text.startsWith("[") ? JSON.stringify(text) : text;
      expect(load([...more, `--${name}=${text}`])).toMatchObject({ [key]: value });
      expect(load([...more], { [variableOf(name)]: text })).toMatchObject({ [key]: value });
      expect(load([...more, "--config", "f"], {}, { f: `${name}: ${quoted}` })).toMatchObject({
        [key]: value,
      });
    },
  );

  test.each([
    [["--no-auto-create"], {}, ""],
    [["--auto-create=false"], {}, ""],
    [[], { JANGADA_NO_AUTO_CREATE: "true" }, ""],
    [[], { JANGADA_AUTO_CREATE: "0" }, ""],
    [[], {}, "no-auto-create: true"],
    [[], {}, "auto-create: false"],
  ])("a boolean setting is turned off by flags %j, variables %j and file %j", (argv, environment, f) => {
    expect(load([...argv, "--config", "f"], environment, { f }).autoCreate).toBe(false);
  });

  it("cors-origins accepts a YAML list", () => {
    const f = 'cors-origins:\n  - "https://a.example"\n  - "*"\n';
    expect(load(["--config", "f"], {}, { f }).corsOrigins).toEqual(["https://a.example", "*"]);
  });
});

describe("configuration errors", () => {
  test.each<[string, Parameters<typeof load>, string]>([
    ["an unknown flag", [["--mqtt-prot", "1"]], "unknown flag --mqtt-prot; did you mean --mqtt-port?"],
    ["an unknown flag with no similar name", [["--zzzzzzzzzz"]], "unknown flag --zzzzzzzzzz"],
    ["a one-dash flag", [["-p", "1"]], "unknown flag -p"],
    ["a positional argument", [["2883"]], 'serve takes flags only, not "2883"'],
    ["a missing value", [["--mqtt-port"]], "flag --mqtt-port: needs a value"],
    ["a flag in place of a value", [["--data-dir", "--single-node"]], "flag --data-dir: needs a value"],
    [
      "a bad value in a flag",
      [["--mqtt-port", "abc"]],
      'flag --mqtt-port: must be a whole number from 0 to 65535, not "abc"',
    ],
    [
      "a cluster version at which no client is served",
      [["--max-cluster-version", String(OLDEST_SERVING_VERSION - 1)]],
      `flag --max-cluster-version: must be a whole number from ${OLDEST_SERVING_VERSION} to 255 (for a cluster below version 12, remove the setting from all members, and see "Upgrading from an older cluster version" in docs/operations/upgrades.md), not "11"`,
    ],
    [
      "a bad value in a variable",
      [[], { JANGADA_HTTP_PORT: "65536" }],
      'variable JANGADA_HTTP_PORT: must be a whole number from 0 to 65535, not "65536"',
    ],
    [
      "a bad value in the file",
      [["--config", "f.yaml"], {}, { "f.yaml": "retention-age: soon" }],
      'key retention-age in "f.yaml": must be a time with a unit (ms, s, m, h, d, w, y), 1s or more, or forever, not "soon"',
    ],
    [
      "a bad value that a flag overrides",
      [["--mqtt-port", "1"], { JANGADA_MQTT_PORT: "x" }],
      'variable JANGADA_MQTT_PORT: must be a whole number from 0 to 65535, not "x"',
    ],
    [
      "an unknown variable",
      [[], { JANGADA_MQTTPORT: "1" }],
      "unknown variable JANGADA_MQTTPORT; did you mean JANGADA_MQTT_PORT?",
    ],
    [
      "an unknown key",
      [["--config", "f"], {}, { f: "mqttPort: 1" }],
      'unknown key "mqttPort" in "f"; did you mean mqtt-port?',
    ],
    ["a config key in the file", [["--config", "f"], {}, { f: "config: g" }], 'unknown key "config" in "f"'],
    ["a missing file", [["--config", "gone.yaml"]], 'flag --config: there is no such file: "gone.yaml"'],
    [
      "an unreadable file",
      [[], { JANGADA_CONFIG: "dir" }],
      'variable JANGADA_CONFIG: the file cannot be read (EISDIR): "dir"',
    ],
    [
      "a file that holds a list",
      [["--config", "f"], {}, { f: "- 1" }],
      'file "f": must be a list of "name: value" lines',
    ],
    [
      "a boolean flag with an invalid value",
      [["--allow-anonymous=maybe"]],
      "flag --allow-anonymous: must be true or false",
    ],
    [
      "an invalid enum value",
      [["--durability", "none"]],
      'flag --durability: must be one of fsync, acked, os, not "none"',
    ],
    ["a node id of 0", [["--node-id", "0"]], "flag --node-id: must be a positive whole number"],
    ["a node id with letters", [["--node-id", "n1"]], "flag --node-id: must be a positive whole number"],
    [
      "a negative number",
      [["--max-connections", "-1"]],
      "flag --max-connections: must be a whole number from 1",
    ],
    ["a fractional port", [["--mqtt-port", "1.5"]], "flag --mqtt-port: must be a whole number"],
    [
      "a payload limit larger than a batch",
      [["--max-payload-bytes", "9MiB"]],
      "flag --max-payload-bytes: must be a size",
    ],
    [
      "a segment too small for a batch",
      [["--log-segment-bytes", "16MiB"]],
      "flag --log-segment-bytes: must be a size",
    ],
    [
      "an origin with a path",
      [["--cors-origins", "https://a.example/x"]],
      "flag --cors-origins: must be origins",
    ],
    ["a host with a port", [["--host", "localhost:80"]], "flag --host: must be an IP address or a host name"],
    [
      "an incomplete IP address",
      [["--host", "127.0.0"]],
      "flag --host: must be an IP address or a host name",
    ],
    ["an empty --data-dir", [["--data-dir", ""]], "flag --data-dir: must be a path"],
    [
      "less retention than two segments",
      [["--retention-bytes", "128MiB"]],
      "flag --retention-bytes: must be more than two message segments (128MiB), not 128MiB",
    ],
    [
      "segments too large for the retention",
      [["--message-segment-bytes", "1GiB", "--retention-bytes", "1GiB"]],
      "flag --retention-bytes: must be more than two message segments (2GiB)",
    ],
    [
      "the same port for MQTT and HTTP",
      [["--http-port", "5000"], { JANGADA_MQTT_PORT: "5000" }],
      "flag --http-port: 5000 is the MQTT port too (variable JANGADA_MQTT_PORT)",
    ],
    [
      "a boolean key and its negation in one file",
      [["--config", "f"], {}, { f: "auto-create: true\nno-auto-create: true" }],
      'key no-auto-create in "f": the setting is also given by key auto-create in "f"',
    ],
  ])("the message explains %s", (_what, sources, expected) => {
    expect(complaint(...sources)).toContain(expected);
  });

  test.each(["a: [", "a: b: c", "mqtt-port: 1\nmqtt-port: 2", "a: *nowhere"])(
    "invalid YAML %j gives a one-line message",
    (f) => {
      expect(complaint(["--config", "f"], {}, { f })).toMatch(/^file "f": is not YAML: .*[^:]$/);
    },
  );

  // js-yaml itself reports each of these as bad indentation.
  test.each(["@", "%", "`"])("for a value that starts with %s, the message names that character", (mark) => {
    expect(complaint(["--config", "f"], {}, { f: `data-dir: ${mark}x` })).toContain(
      `character ${mark} at line 1`,
    );
  });

  it("a long value with line breaks is truncated to one line", () => {
    expect(complaint(["--mqtt-port", `1\n${"x".repeat(10_000)}`]).length).toBeLessThan(200);
  });
});

describe("hosts", () => {
  test.each([
    ["localhost", true],
    ["LOCALHOST", true],
    ["127.0.0.1", true],
    ["127.255.0.9", true],
    ["::1", true],
    ["0.0.0.0", false],
    ["::", false],
    ["128.0.0.1", false],
    ["192.168.1.2", false],
    ["::2", false],
    ["localhost.example.org", false],
    ["127.0.0.1.example.org", false],
  ])("%s is loopback: %s", (host, expected) => {
    expect(isLoopback(host)).toBe(expected);
    expect(load(["--host", host])).toMatchObject({ host, allowAnonymous: false });
  });

  it("a wildcard host is accepted with allow-anonymous, and IPv6 brackets are stripped", () => {
    expect(load(["--host", "0.0.0.0", "--allow-anonymous"]).allowAnonymous).toBe(true);
    expect(load(["--host", "::"], { JANGADA_ALLOW_ANONYMOUS: "true" }).allowAnonymous).toBe(true);
    expect(load(["--host", "[::1]"]).host).toBe("::1");
  });
});

describe("units", () => {
  test.each([
    ["0", 0],
    ["1024", 1024],
    ["64MiB", 64 * 1024 ** 2],
    ["64 mib", 64 * 1024 ** 2],
    ["1.5KiB", 1536],
    ["2GB", 2_000_000_000],
    ["7b", 7],
    ["", undefined],
    ["MiB", undefined],
    ["-1", undefined],
    ["1e3", undefined],
    ["12MiBs", undefined],
    ["99999999TiB", undefined],
  ])("%j is %s bytes", (text, expected) => {
    expect(parseBytes(text)).toBe(expected);
  });

  test.each([
    ["1500", 1500],
    ["1500ms", 1500],
    ["90s", 90_000],
    ["5m", 300_000],
    ["5min", 300_000],
    ["24h", 86_400_000],
    ["7d", 604_800_000],
    ["0.5h", 1_800_000],
    ["1w", 604_800_000],
    ["soon", undefined],
  ])("%j is %s ms", (text, expected) => {
    expect(readDuration(text, { plain: "ms" }, () => undefined)).toBe(expected);
  });

  test.each([
    ["1M", {}, 60_000, "write 30d if you mean a month, or 1m to keep it"],
    ["18 M", { mostMs: 365 * 86_400_000 }, 1_080_000, "write 540d if you mean 18 months"],
    ["1H30M", {}, 5_400_000, undefined],
    ["1y6M", {}, 31_536_360_000, "if you mean 6 months"],
    ["5M", { mostMs: 3_600_000 }, 300_000, undefined],
    ["5MIN", {}, 300_000, undefined],
    ["30", { plain: "ms" }, 30, "write 30s if you mean seconds"],
    ["30", { plain: "s" }, 30_000, undefined],
    ["30", {}, undefined, undefined],
    ["2h", { mostMs: 3_600_000 }, undefined, undefined],
  ] as const)("%j with options %j is %s ms, with the warning %s", (text, rule, ms, doubt) => {
    const doubts: string[] = [];
    expect(readDuration(text, rule, (said) => doubts.push(said))).toBe(ms);
    expect(doubts).toEqual(doubt === undefined ? [] : [expect.stringContaining(doubt)]);
  });

  test.each([1, 1023, 1024, 1025, 65_536, 3 * 1024 ** 3])(
    "a size of %i bytes survives formatting and parsing",
    (bytes) => {
      expect(parseBytes(formatExactBytes(bytes))).toBe(bytes);
    },
  );

  test.each([1, 1_000, 1_001, 86_400_000, 172_800_000, 604_800_001])(
    "a duration of %i ms survives formatting and parsing",
    (ms) => {
      expect(readDuration(formatDurationMs(ms), {}, expect.unreachable)).toBe(ms);
    },
  );
});

describe('the "did you mean" suggestion', () => {
  test.each([
    ["mqtt-prot", "mqtt-port"],
    ["htpp-port", "http-port"],
    ["MQTT-PORT", "mqtt-port"],
    ["data", "data-dir"],
    ["nothing-like-it", undefined],
    ["nt", undefined],
  ])("for %s is %s", (word, expected) => {
    expect(nearestWord(word, ["mqtt-port", "http-port", "data-dir"])).toBe(expected);
  });

  it("is skipped for a very long word", () => {
    expect(nearestWord("mqtt-port".repeat(1_000), ["mqtt-port"])).toBeUndefined();
  });
});

describe("the settings table", () => {
  it("lists every flag in the help text", () => {
    for (const key of settingKeys()) expect(settingsHelp()).toContain(SETTINGS[key].name);
  });

  it("formats every default so that it parses back to the same value", () => {
    for (const key of settingKeys()) {
      const { name, kind, defaultValue } = SETTINGS[key] as {
        name: string;
        kind: { format(v: unknown): string };
        defaultValue: unknown;
      };
      const written = kind.format(defaultValue);
      if (written === "none") continue;
      expect(load([`--${name}=${written}`]), name).toMatchObject({ [key]: defaultValue });
    }
  });
});
