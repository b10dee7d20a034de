/** Defines the flags for a consumer's settings, and converts them to a request body. */

import * as z from "zod";
import type { ConsumerSettings } from "../../../clients/js/src/administration/consumer-types.ts";
import { limits } from "../../base/limits/limits.ts";
import { PRESET_NAMES } from "../../base/texts/notification-presets.ts";
import { count, oneOf, printable, type SettingKind, seconds, times, toggle } from "../../config/kinds.ts";
import { type Given, repeatable } from "../base/command.ts";
import { bridgeBodyOf, bridgeSettings, isBridgeAddress } from "./bridge-flags.ts";
import { headerSettings, headersOf } from "./headers.ts";

const WAIT_SECONDS_MAX = limits.consumerWaitMsMax / 1_000;

function rate(): SettingKind<number> {
  const expected = "a number of messages a second above 0, such as 100 or 0.5";
  const error = { error: `must be ${expected}` };
  const read = (written: unknown): number =>
    /^\s*\d*\.?\d+\s*$/.test(String(written)) ? Number(written) : Number.NaN;
  return {
    placeholder: "N",
    expected,
    schema: z.preprocess(read, z.number(error).positive(error)),
    format: String,
  };
}

/**
 * Returns the validator for `--to`, the address of a webhook or remote broker. It accepts any text. The node
 * validates it, with error messages that do not reveal a password or token.
 */
function destination(): SettingKind<string> {
  const expected =
    "a URL that begins with http:// or https:// for a webhook, or with mqtt://, mqtts://, ws:// or wss:// for a bridge";
  return { placeholder: "URL", expected, schema: z.string(), format: String };
}

export const settings = {
  to: repeatable(
    destination(),
    "push to this webhook or MQTT broker; repeat the flag to add fallback addresses; without it, workers pull the messages",
  ),
  preset: {
    kind: oneOf(PRESET_NAMES),
    help: "send text notifications to this service; --to may then be an ntfy topic or a Telegram bot token",
  },
  chat: { kind: printable("ID"), help: "the chat id or @channel for --preset telegram" },
  body: {
    kind: oneOf(["record", "payload"]),
    help: "whether a webhook gets the message as a JSON record, or only its payload (default: record)",
  },
  ...headerSettings,
  publisher: { kind: toggle(), help: "a webhook also sends who published each message" },
  "max-rate": {
    kind: rate(),
    help: "the maximum number of messages per second that a webhook or a bridge sends (default: no limit)",
  },
  as: {
    kind: printable("USER"),
    help: "deliver only what this user may read, and let this user pull (default: all topics are delivered)",
  },
  worker: repeatable(
    printable("USER|@GROUP"),
    "let this user or group pull, besides --as and administrators; it needs no grant; may be repeated",
  ),
  order: {
    kind: oneOf(["none", "topic"]),
    help: "the delivery order; with topic, each topic's messages are delivered one at a time, in order (default: topic for a webhook, otherwise none)",
  },
  "max-open": {
    kind: count(1, limits.consumerOpenMax),
    help: "the maximum number of messages that are delivered but not yet acknowledged (default: 1000; 16 for a webhook, 2000 for a bridge)",
  },
  "ack-wait": {
    kind: seconds(WAIT_SECONDS_MAX),
    help: "how long to wait for an acknowledgement before the message is delivered again (default: 30s)",
  },
  "max-attempts": {
    kind: count(1, Number.MAX_SAFE_INTEGER),
    help: "the number of delivery attempts before a message becomes a dead letter (default: 5)",
  },
  backoff: {
    kind: times(),
    help: "the delays before each retry; the last one is used for all further retries (default: 1s,5s,30s,2m)",
  },
  "give-up": {
    kind: seconds(365 * 86_400),
    help: "when a webhook or a bridge has delivered nothing for this long, one message that keeps failing becomes a dead letter (default: 3d)",
  },
  "when-full": {
    kind: oneOf(["refuse", "drop"]),
    help: "when the backlog of a consumer that workers pull is full: refuse publishes to its topics, or drop its oldest messages (default: refuse)",
  },
  ...bridgeSettings,
};

/**
 * Converts the flags to consumer settings. Flags that were not given become `undefined`, which JSON
 * serialization omits.
 */
export async function consumerBodyOf(given: Given<typeof settings>): Promise<ConsumerSettings> {
  const [to, ...fallbacks] = given.to ?? [];
  return {
    to,
    ...((isBridgeAddress(to) || fallbacks.length > 0) && { fallbacks }),
    ...(await bridgeBodyOf(given)),
    preset: given.preset,
    chat: given.chat,
    body: given.body,
    publisher: given.publisher,
    headers: await headersOf(given),
    maxRate: given["max-rate"],
    as: given.as,
    workers: given.worker,
    order: given.order,
    maxOpen: given["max-open"],
    ackWaitSeconds: given["ack-wait"],
    maxAttempts: given["max-attempts"],
    backoffSeconds: given.backoff,
    giveUpSeconds: given["give-up"],
    whenFull: given["when-full"],
  };
}
