/** Tests settings in the forms that people type. Each must be understood, rejected, or accepted with a warning. */
import { mkdirSync, writeFileSync } from "node:fs";
import { expect, it, onTestFinished, vi } from "vitest";
import { nodeConfig } from "../../../src/cli/serve/serve.ts";
import { loadConfig } from "../../../src/config/config.ts";
import { emptyFolder } from "../../integration/cli/pseudo-terminal.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

function load(file: string, argv: string[] = [], environment: Record<string, string> = {}) {
  const warnings: string[] = [];
  const warn = (warning: string): void => void warnings.push(warning);
  const config = loadConfig({ argv: ["--config", "f", ...argv], environment, readFile: () => file, warn });
  return { config, warnings };
}

it.each<[string, object]>([
  ["retention-age: 1w", { retentionAgeMs: 7 * DAY_MS }],
  ["retention-age: 1y", { retentionAgeMs: 365 * DAY_MS }],
  ["retention-age: 1h30m", { retentionAgeMs: 1.5 * HOUR_MS }],
  ["retention-age: 1 Day 12 hours", { retentionAgeMs: 36 * HOUR_MS }],
  ["retention-age: 6MIN", { retentionAgeMs: 360_000 }],
  ["max-session-expiry: 2w", { sessionExpirySecondsMax: 14 * 86_400 }],
  ["retention-age: Forever", { retentionAgeMs: Number.MAX_SAFE_INTEGER }],
  [
    "retention-bytes: auto",
    { retentionBytes: Number.MAX_SAFE_INTEGER, explicitRetention: ["retentionBytes"] },
  ],
  ["retention-bytes: 2G", { retentionBytes: 2 * 1024 ** 3 }],
  ["retention-bytes: 2Gi", { retentionBytes: 2 * 1024 ** 3 }],
  ["retention-bytes: 2GB", { retentionBytes: 2e9 }],
  ["max-payload-bytes: 256k", { payloadBytesMax: 262_144 }],
  ["log-level: INFO", { logLevel: "info" }],
  ["log-level: Warning", { logLevel: "warn" }],
  ["allow-anonymous: yes", { allowAnonymous: true }],
  ["allow-anonymous: 1", { allowAnonymous: true }],
  ['auto-create: "Off"', { autoCreate: false }],
  ["no-auto-create: Yes", { autoCreate: false }],
  // These need no warning, because no other interpretation would be a valid value.
  ["sys-interval: 0", { sysIntervalMs: 0 }],
  ["election-timeout: 1500", { electionTimeoutMs: 1_500 }],
  ["max-keep-alive: 5M", { keepAliveSecondsMax: 300 }],
  ["max-keep-alive: 60", { keepAliveSecondsMax: 60 }],
])("the setting %s is accepted without a warning", (file, config) => {
  expect(load(file)).toMatchObject({ config, warnings: [] });
});

it.each([
  "retention-age: 1h30",
  "retention-age: 30m1h",
  "retention-age: 6mo",
  "retention-age: 1,5h",
  "retention-bytes: 1G500M",
  "allow-anonymous: y",
  "allow-anonymous: 2",
])("the setting %s is rejected", (file) => {
  expect(() => load(file)).toThrow("must be");
});

it.each<[string, object, string]>([
  [
    "retention-age: 3600",
    { retentionAgeMs: 3_600 },
    'key retention-age in "f": 3600 is read as 3600 milliseconds (3.6s); write 3600s if you mean seconds, or 3600ms to keep it',
  ],
  ["sys-interval: 10", { sysIntervalMs: 10 }, "10 is read as 10 milliseconds; write 10s"],
  [
    "retention-age: 6M",
    { retentionAgeMs: 360_000 },
    '"6M" is read with M as minutes; write 180d if you mean 6 months, or 6m to keep it',
  ],
  ["max-session-expiry: 2M", { sessionExpirySecondsMax: 120 }, "write 60d if you mean 2 months"],
  ["data-dir: ~", { dataDir: "data" }, 'a bare ~ means "not set"'],
  ["data-dir: $HOME/j", { dataDir: "$HOME/j" }, "with $HOME as a part of the name"],
  ["data-dir: “j”", { dataDir: "“j”" }, "with “ as a part of the name"],
])("the ambiguous %s is accepted, with a warning about how it is read", (file, config, warning) => {
  expect(load(file)).toMatchObject({ config, warnings: [expect.stringContaining(warning)] });
});

it("an ambiguous value in a flag or variable also causes a warning, unless the value is overridden", () => {
  const { warnings } = load("retention-age: 6M", ["--retention-age=1h"], { JANGADA_SYS_INTERVAL: "10" });
  expect(warnings).toEqual([expect.stringMatching(/^variable JANGADA_SYS_INTERVAL: "10" is read as/)]);
  expect(load("", ["--sys-interval=10"]).warnings).toEqual([expect.stringMatching(/^flag --sys-interval/)]);
});

it("a leading tilde means the home directory, unless a folder with that literal name has data", async () => {
  const [before, folder, home] = [process.cwd(), emptyFolder(), emptyFolder()];
  vi.stubEnv("HOME", home);
  process.chdir(folder);
  onTestFinished(() => {
    process.chdir(before);
    vi.unstubAllEnvs();
  });
  writeFileSync(`${home}/j.yaml`, "data-dir: ~/j\ntls-cert: ~/c.pem");
  mkdirSync("~/j", { recursive: true });
  expect(await nodeConfig(["--config=~/j.yaml"])).toMatchObject({
    dataDir: `${home}/j`,
    tlsCert: `${home}/c.pem`,
  });
  writeFileSync("~/j/node.json", "{}");
  expect(load("data-dir: ~/j")).toMatchObject({
    config: { dataDir: "~/j" },
    warnings: [expect.stringContaining(`move it to "${home}/j"`)],
  });
});

it.each([
  ["listener 1883\nallow_anonymous true\n", /is a mosquitto configuration.*for listener use mqtt-port/],
  [
    "# a: b\npassword_file /p\nconnection b\naddress h:1883\nlog_timestamp_format %H: %M",
    /access import --passwords/,
  ],
  ["pid_file /run/m.pid\n\npersistence true\n", "is a mosquitto configuration"],
  ["[node]\nmqtt-port = 1\n", 'line 2 has "=" as in TOML or INI'],
  ["JANGADA_MQTT_PORT=1\n", "is a list of environment variables"],
  ["mqtt-port: 1\nhttp-port:2\n", "line 2 needs a space after its colon"],
  ["host: ::1\nmqtt-port:\u00a01\nhttp-port: 2", "line 2 has a no-break space"],
  ["```yaml\nmqtt-port: 1\n```", "line 1 is a fence of Markdown"],
  ["--mqtt-port 1\n", "line 1 is a flag"],
  ['{\n// ports\n"mqtt-port": 1\n}', "line 2 is a comment of another format"],
  ["mqtt-port: 1\n---\nhttp-port: 2\n", "a second document begins at line 2"],
  ["#".repeat(128 * 1024 + 1), "is larger than 128KiB"],
])("a file in the wrong format is rejected with an error that names the cause (%#)", (file, cause) => {
  expect(() => load(file)).toThrow(cause);
});

it("an endless config file, such as /dev/zero, is rejected at the size limit", async () => {
  await expect(nodeConfig(["--config", "/dev/zero"])).rejects.toThrow("is larger than 128KiB");
});
