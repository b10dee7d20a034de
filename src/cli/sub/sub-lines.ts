/**
 * Formats messages for `jangada sub`: as the raw payload, as a JSON record, or with a template of `%`
 * placeholders.
 */

import { ConfigError } from "../../base/errors.ts";
import { withoutColours } from "../../base/readings/ansi.ts";
import { describePublisher } from "../../base/texts/publisher-text.ts";
import { oneLine } from "../base/output.ts";
import { payloadIn, recordLine } from "../pub/records.ts";
import type { PrintedRecord } from "./stream.ts";

export type LineOf = (record: PrintedRecord) => string | Uint8Array;

/** The placeholders of a `--format` template, keyed by letter. */
type Letters = Readonly<Record<string, readonly [what: string, of: (record: PrintedRecord) => unknown]>>;

/** The placeholders for any message. They match those of mosquitto_sub where it has an equivalent. */
const LETTERS: Letters = {
  t: ["topic", ({ topic }) => topic],
  p: ["payload", ({ payload, payloadBase64 }) => payload ?? payloadBase64],
  o: ["offset in the topic", ({ offset }) => offset ?? ""],
  i: ["event id", ({ id }) => id ?? ""],
  I: ["time", ({ timestamp }) => new Date(Number(timestamp)).toISOString()],
  e: ["event name", (record) => record.event ?? ""],
  C: ["content type", ({ contentType }) => contentType ?? ""],
};

/** The placeholders for a command that can ask for publishers. */
export const LETTERS_WITH_PUBLISHER: Letters = {
  ...LETTERS,
  u: ["the publisher's user name", ({ publisher }) => publisher?.user ?? ""],
  w: ["who published, in words", ({ publisher }) => describePublisher(publisher ?? null)],
};

function placeholdersOf(letters: Letters): string[] {
  return [...Object.entries(letters).map(([letter, [what]]) => `%${letter} ${what}`), "%% a percent sign"];
}

export function lettersHelp(letters = LETTERS): string {
  return ["Placeholders in --format:", ...placeholdersOf(letters)].join("\n  ");
}

/** Returns whether a `--format` value has a placeholder for the publisher. */
export function showsPublisher(format: string): boolean {
  return /%[uw]/.test(format.replaceAll("%%", ""));
}

/**
 * Returns the message formatter for a `--format` value, or throws `ConfigError` if the value is invalid.
 * Payloads are untrusted, so their control characters are never written to a terminal.
 */
export function linesAs(format: string, isForTerminal: boolean, letters = LETTERS): LineOf {
  if (format === "payload") return isForTerminal ? harmlessPayloadLine : payloadLine;
  if (format === "json") return (record) => recordLine(JSON.stringify(record));
  if (!format.includes("%"))
    throw new ConfigError(
      `flag --format: must be one of payload, json, or a text with letters such as %t %p`,
    );
  const unknown = [...format.matchAll(/%(.?)/g)].find(
    ([, letter = ""]) => letter !== "%" && !(letter in letters),
  );
  if (unknown !== undefined)
    throw new ConfigError(
      `flag --format: ${JSON.stringify(unknown[0])} stands for nothing; the placeholders are ${placeholdersOf(letters).join(", ")}`,
    );
  const shown = isForTerminal ? withoutColours : String;
  return (record) => {
    const fill = (_: string, letter: string): string =>
      letter === "%" ? "%" : oneLine(shown(String(letters[letter]?.[1](record))));
    return `${format.replace(/%(.)/g, fill)}\n`;
  };
}

function payloadLine(record: PrintedRecord): Uint8Array {
  return Buffer.concat([bytesOf(record), Buffer.from("\n")]);
}

/** Matches all control characters except tab and line feed. */
const TERMINAL_CONTROLS = /(?![\t\n])\p{Cc}/gu;

/**
 * Formats a message's payload for display on a terminal, without colour codes and with other control
 * characters replaced. If the message has an event name, the line starts with `[name]`. The publisher comes
 * before that, if the command asked for it. This format is not the default for piped output, which other
 * programs parse.
 */
function harmlessPayloadLine(record: PrintedRecord): string {
  const event = record.event;
  const name = event === undefined ? "" : `[${oneLine(event)}] `;
  const payload = withoutColours(bytesOf(record).toString()).replace(TERMINAL_CONTROLS, "\u{fffd}");
  if (record.publisher === undefined) return `${name}${payload}\n`;
  // Indent further lines, so that a payload cannot imitate the line of another publisher.
  return `${describePublisher(record.publisher)}: ${name}${payload.replaceAll("\n", "\n  ")}\n`;
}

function bytesOf(record: PrintedRecord): Buffer {
  return payloadIn(record) ?? Buffer.alloc(0);
}
