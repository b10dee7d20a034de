/** Pure functions that turn the values of the webhook form into a request. */

import { readDuration } from "../../../../common/units.ts";
import { PRESET_NAMES, type PresetName } from "../../../../src/base/texts/notification-presets.ts";
import type { ConsumerChange, WebhookTest } from "../../../js/src/wire.ts";

type Values = (field: string) => string;

const linesOf = (text: string): string[] =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "");

function headersOf(text: string): Record<string, string> {
  const headers = linesOf(text).map((line, at) => {
    const colon = line.indexOf(":");
    if (colon < 1) throw new Error(`header ${at + 1} must be written as Name: value`);
    return [line.slice(0, colon).trim(), line.slice(colon + 1).trim()] as const;
  });
  if (new Set(headers.map(([name]) => name)).size < headers.length)
    throw new Error("a header is there twice; give it once, with commas between its values");
  return Object.fromEntries(headers);
}

export const presetNamed = (name: string): PresetName | null =>
  PRESET_NAMES.find((one) => one === name) ?? null;

/** Returns the settings that determine where and how a message is sent. */
export function destinationOf(value: Values): WebhookTest {
  const to = value("to").trim();
  const preset = presetNamed(value("service"));
  const chat = value("chat").trim();
  const headers = headersOf(value("headers"));
  if (to === "") throw new Error("paste the address first");
  if (preset !== null) return { to, headers, preset, ...(chat !== "" && { chat }) };
  // Accept only an HTTP URL. Given an MQTT URL, the node would create a bridge instead of a webhook.
  if (!/^https?:\/\//i.test(to)) throw new Error("the address must begin with http:// or https://");
  const body = value("body") === "payload" ? "payload" : "record";
  return { to, headers, body, preset };
}

/** Parses a duration such as `30s` into seconds. `what` names it in an error. */
function secondsOf(text: string, what: string): number {
  const ms = readDuration(text, {}, (warning) => {
    throw new Error(`${what} ${text} ${warning}`);
  });
  if (ms === undefined) throw new Error(`${what} must be a duration with a unit, such as 30s, 5m or 6h`);
  return ms / 1_000;
}

/** Returns the settings for retries. An empty field gives `null`, which restores the default. */
function retriesOf(value: Values): ConsumerChange {
  // Untouched fields are not sent, so that they cannot undo a change that was made elsewhere meanwhile.
  const typed = ["maxAttempts", "backoffSeconds", "giveUpSeconds"].map((field) => value(field));
  if (typed.join("|") === value("retriesBefore")) return {};
  const attempts = value("maxAttempts").trim();
  const delays = value("backoffSeconds")
    .split(",")
    .map((delay) => delay.trim())
    .filter((delay) => delay !== "");
  const giveUp = value("giveUpSeconds").trim();
  if (!/^\d*$/.test(attempts)) throw new Error("the attempts must be a whole number, such as 5");
  return {
    maxAttempts: attempts === "" ? null : Number(attempts),
    backoffSeconds: delays.length === 0 ? null : delays.map((delay) => secondsOf(delay, "the delay")),
    giveUpSeconds: giveUp === "" ? null : secondsOf(giveUp, "the time to give up"),
  };
}

/** Returns a warning for each filter that looks like a list, unless it is among the `saved` ones. */
export function commaWarnings(filters: readonly string[] = [], saved: readonly string[] = []): string[] {
  return filters
    .filter((filter) => filter.includes(",") && !saved.includes(filter))
    .map(
      (filter) =>
        `"${filter}" is one filter, with a comma in a topic's name. For several, put each on its own line.`,
    );
}

/** Returns all settings of the form. */
export function webhookOf(value: Values): ConsumerChange {
  const rate = value("maxRate").trim();
  const filters = linesOf(value("filters"));
  if (filters.length === 0) throw new Error("enter at least one topic or filter");
  if (filters.some((filter) => /[#+],/.test(filter)))
    throw new Error("put each filter on its own line, without commas");
  if (rate !== "" && !(Number(rate) > 0))
    throw new Error("the rate must be a number above 0, such as 10 or 0.5");
  return {
    ...destinationOf(value),
    ...retriesOf(value),
    filters,
    maxRate: rate === "" ? null : Number(rate),
  };
}
