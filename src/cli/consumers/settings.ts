/** A consumer's settings as flags, and as the body of a request. */
import * as z from "zod";
import { count, httpUrl, type Kind, oneOf, printable, seconds } from "../../config/kinds.js";
import { parseDurationMs } from "../../config/units.js";
import { limits } from "../../limits/limits.js";
import type { Given } from "../base/command.js";

const WAIT_SECONDS_MAX = limits.consumerWaitMsMax / 1_000;

/** A time in seconds, from 0. A plain number counts seconds. */
export function time(expected = "a time such as 0, 90s or 1h"): Kind<number> {
  const read = (written: unknown): number =>
    (parseDurationMs(String(written).trim(), 1_000) ?? Number.NaN) / 1_000;
  const schema = z.preprocess(read, z.number({ error: `must be ${expected}` }));
  return { placeholder: "TIME", expected, schema, format: String };
}

function times(): Kind<readonly number[]> {
  const expected = "times separated by commas, such as 1s,30s,5m";
  const schema = z.preprocess((written) => String(written).split(","), z.array(time(expected).schema));
  return { placeholder: "TIMES", expected, schema, format: String };
}

export const settings = {
  to: { kind: httpUrl(), help: "push each message to this address; without it, workers pull" },
  body: {
    kind: oneOf(["record", "payload"]),
    help: "a push has the JSON record, or the bare payload (record)",
  },
  as: { kind: printable("USER"), help: "read with this user's grants; the user may pull (reads everything)" },
  order: {
    kind: oneOf(["none", "topic"]),
    help: "topic: one open message for each topic (none; topic with --to)",
  },
  "max-open": {
    kind: count(1, limits.consumerOpenMax),
    help: "messages that are being worked on at a time (1000; 16 with --to)",
  },
  "ack-wait": {
    kind: seconds(WAIT_SECONDS_MAX),
    help: "a message without an answer comes again after (30s)",
  },
  "max-attempts": {
    kind: count(1, Number.MAX_SAFE_INTEGER),
    help: "attempts before a message becomes a dead letter (5)",
  },
  backoff: { kind: times(), help: "the waits before retries; the last one repeats (1s,5s,30s,2m)" },
};

/** JSON leaves out the settings that were not given. */
export function bodyOf(given: Given<typeof settings>): Readonly<Record<string, unknown>> {
  return {
    to: given.to,
    body: given.body,
    as: given.as,
    order: given.order,
    maxOpen: given["max-open"],
    ackWaitSeconds: given["ack-wait"],
    maxAttempts: given["max-attempts"],
    backoffSeconds: given.backoff,
  };
}
