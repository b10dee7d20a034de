/** Checks the options of `startBroker` against the table of node settings. */
import { expect, it } from "vitest";
import type { SettingKind } from "../../../src/config/kinds.ts";
import { SETTINGS, settingKeys } from "../../../src/config/settings.ts";
import { configOfOptions, optionOf, withOptionNames } from "../../../src/embed/config.ts";

const LIST = "string | readonly string[]";
const TYPES: Record<string, string> = {
  "": "boolean",
  N: "number",
  PORT: "number",
  "N|auto": 'number | "auto"',
  "PORT|off": 'number | "off"',
  BYTES: "number | string",
  "BYTES|auto": "number | string",
  TIME: "number | string",
  "TIME|forever": "number | string",
  DIR: "string | URL",
  FILE: "string | URL",
  PATH: "string | URL",
  URL: "string | URL",
  URLS: "string | URL | readonly (string | URL)[]",
  ADDRESS: "string",
  "HOST:PORT": "string",
  "1=HOST:PORT,2=...": `${LIST} | Readonly<Record<number, string>>`,
  ORIGINS: LIST,
  NAMES: LIST,
  ADDRESSES: LIST,
  NETWORKS: LIST,
  FILTERS: LIST,
};

function typeOf(key: string, { placeholder, expected }: SettingKind<unknown>): string {
  if (key === "nodeId") return "number | string";
  const words = expected.startsWith("one of") ? placeholder.split("|").map((word) => `"${word}"`) : [];
  const type = TYPES[placeholder] ?? words.join(" | ");
  if (type === "") throw new Error(`add the type of ${placeholder} to TYPES`);
  return type;
}

function comment(text: string): string {
  const lines = text.replaceAll("*/", "*\\/").match(/\S.{0,109}(?= |$)/g) ?? [];
  return lines.length === 1
    ? `  /** ${lines[0]} */`
    : `  /**\n${lines.map((line) => `   * ${line}\n`).join("")}   */`;
}

it("src/embed/settings.ts matches the settings table (regenerate with vitest run FILE --update)", async () => {
  const defaults = configOfOptions({}, () => undefined);
  const fields = settingKeys().map((key) => {
    const { name, kind, help } = SETTINGS[key] as { name: string; kind: SettingKind<unknown>; help: string };
    const byDefault = key === "dataDir" ? "a temporary folder" : kind.format(defaults[key]);
    const unit = kind.expected.includes("whole seconds") ? "seconds" : "milliseconds";
    const sentences = [
      `${withOptionNames(help).replace(/^[a-z](?![a-z]*[A-Z])/, (first) => first.toUpperCase())}.`,
      ...(kind.placeholder.startsWith("TIME")
        ? [`Text has a unit, as in "5m"; a number counts ${unit}.`]
        : []),
      ...(byDefault === "none" ? [] : [`Default: ${byDefault}.`]),
    ];
    return `${comment(sentences.join(" "))}\n  readonly ${optionOf(name)}?: ${typeOf(key, kind)} | undefined;\n`;
  });
  const head =
    "/** The settings of `jangada serve` as options. test/unit/embed/settings.test.ts writes this file from their table. */";
  await expect(`${head}\nexport interface BrokerSettings {\n${fields.join("")}}\n`).toMatchFileSnapshot(
    "../../../src/embed/settings.ts",
  );
});

it("a numeric duration option is read in its documented unit", () => {
  const config = configOfOptions(
    { electionTimeout: 700, maxKeepAlive: 60, retentionAge: "2h" },
    () => undefined,
  );
  expect(config).toMatchObject({
    electionTimeoutMs: 700,
    keepAliveSecondsMax: 60,
    retentionAgeMs: 7_200_000,
  });
});

it("an embedded broker's error messages name options such as dataDir instead of flags such as --data-dir", () => {
  expect(withOptionNames("stop it, or choose another with --data-dir")).toBe(
    "stop it, or choose another with dataDir",
  );
  expect(
    withOptionNames("run `jangada user add --data-dir D`, or give --allow-anonymous or --omit=optional"),
  ).toBe("run `jangada user add --data-dir D`, or give allowAnonymous or --omit=optional");
});
