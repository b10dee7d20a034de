/**
 * Schemas for the fields of an MQTT bridge in requests and responses. Constraints that span several fields
 * are checked in protocols/bridge/destination.ts.
 */
import * as z from "zod";
import { limits } from "../../../base/limits/limits.js";
import { isPrintable, utf8Bytes } from "../../../base/topic-names/topic-name.js";
import { NOTIFICATIONS, PROTOCOLS } from "../../../services/consumers/bridge/bridge-settings.js";
import { timestamp } from "../message/envelope.js";

/**
 * The maximum length in bytes of an MQTT string or binary value (MQTT 5.0, 1.5.4 and 1.5.6). It is also the
 * maximum keep-alive in seconds.
 */
const MQTT_MAX = 65_535;
const FALLBACKS_MAX = 16;
const FILTERS_MAX = limits.consumerFiltersMax;

function upToBytes(max: number): z.ZodString {
  return z
    .string()
    .refine((text) => text.isWellFormed() && utf8Bytes(text) <= max, `must be text of up to ${max} bytes`);
}

function printable(max: number): z.ZodString {
  return upToBytes(max).refine(isPrintable, "must not have a line break or another control character");
}

const prefix = printable(limits.topicBytesMax).refine(
  (text) => !/[+#]/.test(text),
  'must be the beginning of a topic, without + and #, such as "site-7/"',
);

const mapping = z
  .strictObject({
    pattern: z
      .string()
      .describe("A filter, to which the prefixes are put; if it is empty, they are whole topics."),
    direction: z.enum(["out", "in", "both"]),
    localPrefix: prefix.optional(),
    prefix: prefix.optional(),
    outage: z
      .enum(["keep", "drop"])
      .optional()
      .describe(
        "With `drop`, its messages cross only while the link is up. The default is `keep`, or `drop` with `cleanSession`, under which only outgoing messages can be kept.",
      ),
  })
  .meta({ id: "BridgeMapping" });

const fields = {
  prefix: prefix.describe("How a bridge's topics begin at the other broker."),
  localPrefix: prefix.describe("How they begin here instead; `filters` and `in` must begin with it."),
  in: z
    .array(z.string(), `must be a list of up to ${FILTERS_MAX} topic filters, such as ["commands/#"]`)
    .max(FILTERS_MAX)
    .describe("The topics that a bridge fetches, named as they are here."),
  mappings: z
    .array(mapping)
    .max(2 * FILTERS_MAX)
    .describe(
      "Topics with prefixes of their own. The first that matches decides, before `filters` and `in`.",
    ),
  fallbacks: z
    .array(z.string())
    .max(FALLBACKS_MAX)
    .describe("More addresses of the same broker, which are tried in turn."),
  clientId: printable(MQTT_MAX)
    .min(1, "must not be empty; leave it out to get one")
    .describe("`jangada-NAME-` and 8 random hex digits unless it is set; a later PUT keeps it."),
  username: printable(MQTT_MAX).describe("For the other broker."),
  password: upToBytes(MQTT_MAX).describe("Shown as `***`, which on input keeps the present one."),
  ca: z.string().describe("PEM: the authorities to trust instead of the public ones."),
  cert: z.string().describe("PEM: the client certificate, with its intermediates."),
  key: z.string().describe("PEM: its key. Shown as `***`, which on input keeps the present one."),
  verifyHostname: z.boolean().describe("False accepts a trusted certificate for another name."),
  alpn: printable(255).describe("The ALPN protocol name that the other broker asks for."),
  protocol: z.enum(PROTOCOLS).describe("`auto`, the default, tries 5.0 and then 3.1.1."),
  keepAliveSeconds: z
    .int(`must be a whole number of seconds from 1 to ${MQTT_MAX}`)
    .min(1)
    .max(MQTT_MAX)
    .describe("30 unless it is set."),
  cleanSession: z
    .boolean()
    .describe(
      "True drops the messages of an outage in both directions, except outgoing ones whose mapping says `keep`.",
    ),
  outgoingRetain: z.boolean().describe("False sends all messages without the retain flag."),
  notifications: z
    .enum(NOTIFICATIONS)
    .describe(
      "Where the bridge keeps a retained 1 or 0 for its link: nowhere (the default), here, or on both sides.",
    ),
  notificationTopic: printable(limits.topicBytesMax).describe(
    "`$SYS/broker/connection/CLIENTID/state` unless it is set.",
  ),
  roundRobin: z.boolean().describe("False returns from a fallback to `to` as soon as that answers again."),
};

type Nullish = { [Name in keyof typeof fields]: z.ZodOptional<z.ZodNullable<(typeof fields)[Name]>> };

/**
 * The bridge's fields, made optional and nullable. In a request, `null` removes a setting. In a response, it
 * means that the setting is not set.
 */
export const bridgeFields = Object.fromEntries(
  Object.entries(fields).map(([name, schema]) => [name, schema.nullish()]),
) as Nullish;

export const bridgeState = {
  link: z
    .object({
      connected: z.boolean(),
      since: timestamp.nullable().describe("When the link came up or went down; null before the first try."),
      protocol: z.string().nullable().describe("`5.0` or `3.1.1`; null without a connection."),
    })
    .optional()
    .describe("Only a bridge has it. Its settings are shown to administrators alone."),
  received: z.int().min(0).optional().describe("Messages that came in by a bridge."),
  refused: z.int().min(0).optional().describe("Messages that came in and could not be stored."),
};
