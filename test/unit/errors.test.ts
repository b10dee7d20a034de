/** Generates the tables of docs/errors.md from the table of errors. With `-u` it writes them. */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { type ErrorRow, MQTT_ERRORS, REQUEST_ERRORS, TRANSPORT_ERRORS } from "../../src/base/errors.js";
import { ALLOWED_REASONS, Reason } from "../../src/protocols/mqtt/packets/reason-codes.js";

type Row = ErrorRow<keyof typeof Reason>;
type Entry = readonly [code: string, row: Row];

const withStatus = (...statuses: number[]): Entry[] =>
  statuses.flatMap((wanted) => Object.entries(REQUEST_ERRORS).filter(([, { status }]) => status === wanted));

const ofMqtt = (fitsPuback: boolean): Entry[] =>
  Object.entries(MQTT_ERRORS).filter(
    ([, { reasons }]) => ALLOWED_REASONS.puback.has(Reason[reasons[0]]) === fitsPuback,
  );

/** By heading. test/tidy.test.ts finds a code that is in no section. */
const SECTIONS: Readonly<Record<string, readonly Entry[]>> = {
  "Invalid requests": withStatus(400, 405, 406, 415, 426),
  "Logins and rights": withStatus(401, 403, 421),
  "Missing, or in conflict": withStatus(404, 409, 412, 424),
  "A limit is reached": withStatus(413, 429, 507),
  "The node cannot serve now": withStatus(503, 504, 500),
  "Only over MQTT": ofMqtt(true),
  "Why an MQTT client is disconnected": ofMqtt(false),
  "TLS and the PROXY protocol": Object.entries(TRANSPORT_ERRORS),
};

/** Flags, routes, parameters and schemes. */
const LITERAL = /--[a-z-]+|[A-Z]+ \/[\w/:.]+|\?\w+=\w*|\w+:\/\//g;

const sentenceOf = (text: string): string =>
  `${text.charAt(0).toUpperCase()}${text.slice(1)}.`
    .replace(LITERAL, (literal) => `\`${literal}\``)
    .replace(/'(.)'/g, "`$1`")
    .replace(/\.`$/, "`.");

function mqttOf({ reasons = [], resend, redirects }: Row): string {
  const words = reasons.map((name) => `0x${Reason[name].toString(16).toUpperCase()}`);
  if (resend) words.push(resend === "recoverable" ? "closes 3.1.1" : "closes");
  if (redirects) words.push("redirects");
  return words.join(", ");
}

const COLUMNS: Readonly<Record<string, (entry: Entry) => string>> = {
  code: ([code]) => `\`${code}\``,
  HTTP: ([, { status = "" }]) => `${status}`,
  MQTT: ([, row]) => mqttOf(row),
  "cause and remedy": ([, { text, manual = "" }]) => `${text ? sentenceOf(text) : ""} ${manual}`.trim(),
};

function tableOf(entries: readonly Entry[]): string {
  const columns = Object.entries(COLUMNS).filter(([, cellOf]) => entries.some(cellOf));
  const rows = entries.map((entry) => columns.map(([, cellOf]) => cellOf(entry)));
  return [columns.map(([title]) => title), columns.map(() => "---"), ...rows]
    .map((cells) => `| ${cells.join(" | ")} |\n`)
    .join("");
}

it("docs/errors.md has the rows of the table of errors", async () => {
  let page = readFileSync("docs/errors.md", "utf8");
  for (const [heading, entries] of Object.entries(SECTIONS)) {
    const section = new RegExp(`(## ${heading}\n[^|]*)(\\|.*\n)+`);
    expect(page).toMatch(section);
    page = page.replace(section, (_, prose) => prose + tableOf(entries));
  }
  await expect(page).toMatchFileSnapshot("../../docs/errors.md");
});
