/** Defines the flags of `jangada pub`, and validates their combinations. */
import { isScheduled } from "../../../clients/js/src/publishing/delays.ts";
import type { Conditional } from "../../../clients/js/src/publishing/transactions.ts";
import { ConfigError } from "../../base/errors.ts";
import { count, path, printable, seconds, toggle } from "../../config/kinds.ts";
import type { Given } from "../base/command.ts";
import { nodeOptions } from "../remote/select-node.ts";
import { type LineKind, PAYLOADS, RECORDS } from "./pub-lines.ts";

export const options = {
  qos: {
    kind: count(0, 2),
    help: "the highest QoS at which MQTT subscribers receive the message (default: 1)",
  },
  retain: {
    kind: toggle(),
    help: "store the message as the topic's retained message; an empty payload deletes the retained message",
  },
  patch: {
    kind: toggle(),
    help: "merge the payload, a JSON object with the fields to change, into the retained message, and publish the result",
  },
  "if-version": {
    kind: printable("EVENT-ID"),
    help: "publish only if the retained message has this version",
    isGuard: true,
  },
  "if-absent": { kind: toggle(), help: "publish only if the topic has no retained message" },
  "if-present": { kind: toggle(), help: "publish only if the topic has a retained message" },
  expires: {
    kind: seconds(),
    help: "the message's time to live (TTL), after which it is no longer delivered, such as 90s or 1h",
  },
  event: {
    kind: printable("NAME"),
    help: "give the message an event name, which an EventSource can listen for",
  },
  end: {
    kind: toggle(),
    help: "mark the message as the last one, which ends sub --until-end; with --ndjson, an empty message is added as the last",
  },
  "content-type": {
    kind: printable("TYPE"),
    help: "the media type of the payload, such as application/json",
  },
  file: { kind: path("PATH"), help: "read this file instead of standard input" },
  ndjson: {
    kind: toggle(),
    help: "publish each line of the input as a message, in batches, and show the progress",
  },
  records: {
    kind: toggle(),
    help: "publish the output of topics export; each message keeps its content type and properties, and time series use its original timestamp",
  },
  skip: {
    kind: count(0, Number.MAX_SAFE_INTEGER),
    help: "with --ndjson or --records, skip the first N lines",
  },
  delay: { kind: printable("TIME"), help: "publish the message after this time, such as 90s or 10m" },
  at: { kind: printable("TIME"), help: "publish the message at this time, such as 2030-01-31T18:00:00Z" },
  every: { kind: printable("TIME"), help: "repeat the message at this interval, such as 1h" },
  cron: { kind: printable("EXPRESSION"), help: "repeat the message at these times, such as '0 3 * * *'" },
  zone: { kind: printable("ZONE"), help: "the time zone of --cron, such as Europe/Berlin (default: UTC)" },
  key: {
    kind: printable("KEY"),
    help: "with --delay, --at, --every or --cron, the key of the delayed message, which replaces an earlier one with that key; otherwise short for --idempotency-key",
  },
  "idempotency-key": {
    kind: printable("KEY"),
    help: "the key for deduplication, which makes the command safe to repeat: a second publish with the same key stores nothing (default: a new key each time)",
  },
  json: { kind: toggle(), help: "print the node's complete response as JSON" },
  ...nodeOptions,
};

export type PubOptions = Given<typeof options>;

type Flags = readonly (keyof PubOptions)[];

const CONDITIONS: Flags = ["if-version", "if-absent", "if-present"];
const LATER: Flags = ["delay", "at", "every", "cron"];
const LINES: Flags = ["ndjson", "records"];

/**
 * The flags of `jangada pub` that cannot be combined. Each row has two lists, and a flag from the first must
 * not be used with a different flag from the second. For example, `--patch` excludes `--qos`.
 */
const EXCLUDES: readonly (readonly [Flags, Flags])[] = [
  [CONDITIONS, [...CONDITIONS, ...LATER, ...LINES]],
  [["patch"], [...LATER, ...LINES, "qos", "event", "end", "content-type"]],
  [
    ["every", "cron"],
    ["every", ...LINES],
  ],
];

/**
 * Dependencies between flags. In each row, a flag of the first list requires at least one flag of the second.
 */
const NEEDS: readonly (readonly [Flags, Flags, advice: string])[] = [
  [CONDITIONS, ["retain", "patch"], "is about the retained message; add --retain or --patch"],
  [["zone"], ["cron"], "only with --cron"],
  [["every", "cron"], ["key"], "needs --key NAME, by which the schedule is replaced or ended"],
];

/** Throws `ConfigError` if flags conflict, or if a flag lacks another that it requires. */
export function checkCombination(given: PubOptions): void {
  const among = (flags: Flags): Flags => flags.filter((flag) => (given[flag] ?? false) !== false);
  for (const [flags, excluded] of EXCLUDES)
    for (const flag of among(flags)) {
      const other = among(excluded).find((name) => name !== flag);
      if (other !== undefined) throw new ConfigError(`flag --${flag}: not together with --${other}`);
    }
  for (const [flags, needed, advice] of NEEDS) {
    const [flag] = among(flags);
    if (flag !== undefined && among(needed).length === 0) throw new ConfigError(`flag --${flag}: ${advice}`);
  }
}

export function conditionFromFlags(given: PubOptions): Conditional | undefined {
  if (given["if-absent"]) return { ifVersion: null };
  if (given["if-present"]) return { ifVersion: "*" };
  // Strip the quotes from a version that was copied from an ETag header.
  const version = given["if-version"]?.replace(/^"(.*)"$/, "$1");
  return version === undefined ? undefined : { ifVersion: version };
}

export function linesOf(given: PubOptions): LineKind | null {
  if (given.records === true && given.ndjson === true)
    throw new ConfigError("flag --records: not together with --ndjson");
  const kind = given.records === true ? RECORDS : given.ndjson === true ? PAYLOADS : null;
  if (kind === null && given.skip !== undefined)
    throw new ConfigError("flag --skip: counts lines; only with --ndjson or --records");
  if (kind === RECORDS && given.event !== undefined)
    throw new ConfigError("flag --event: not with --records, which keep their own names");
  return kind;
}

export function isDelayed(given: PubOptions): boolean {
  return given.delay !== undefined || given.at !== undefined || isScheduled(given);
}

/**
 * Returns the idempotency key given to `jangada pub` with `--idempotency-key` or `--key`. Throws
 * `ConfigError` if the flags conflict.
 *
 * For a delayed message, only `--idempotency-key` counts. `--key` then names the message, so that a second
 * publish can replace it and restart the delay. If that name were also the idempotency key, the node would
 * treat the second publish as a duplicate.
 */
export function idempotencyKeyOf(given: PubOptions, lines: LineKind | null): string | undefined {
  const { key, "idempotency-key": idempotencyKey } = given;
  if (!isDelayed(given)) {
    if (key !== undefined && idempotencyKey !== undefined)
      throw new ConfigError(
        "flag --key: without --delay or --at it is the same as --idempotency-key; give one",
      );
    return idempotencyKey ?? key;
  }
  if (given.delay !== undefined && given.at !== undefined)
    throw new ConfigError("flag --at: not together with --delay");
  // Reject a delay together with `--ndjson` or `--records`, which send their input in several requests. A
  // delayed message replaces an earlier one with the same `--key`, so each request would overwrite the
  // previous one.
  if (lines !== null)
    throw new ConfigError(`flag --${lines.flag}: not with --delay or --at, which take one message`);
  return idempotencyKey;
}
