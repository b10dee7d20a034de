/**
 * Schemas for the fields of an MQTT bridge in requests and responses. Constraints that span several fields
 * are checked in protocols/bridge/destination.ts.
 */
import * as z from "zod";
import { limits } from "../../../base/limits/limits.ts";
import { isPrintable, utf8Bytes } from "../../../base/topic-names/topic-name.ts";
import { NOTIFICATIONS, PROTOCOLS } from "../../../services/consumers/bridge/bridge-settings.ts";
import { timestamp } from "../message/envelope.ts";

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
      .describe(
        "A topic filter that is appended to each prefix. If it is empty, the prefixes are complete topic names.",
      ),
    direction: z.enum(["out", "in", "both"]),
    localPrefix: prefix.optional(),
    prefix: prefix.optional(),
    outage: z
      .enum(["keep", "drop"])
      .optional()
      .describe(
        "What happens to this mapping's messages while the bridge is disconnected: `keep` delivers them later, and `drop` discards them. The default is `keep`. With `cleanSession`, the default is `drop` and only outgoing messages can be kept.",
      ),
  })
  .meta({ id: "BridgeMapping" });

const fields = {
  prefix: prefix.describe("The prefix of the bridged topics on the remote broker."),
  localPrefix: prefix.describe(
    "The prefix of the bridged topics on this cluster. Each filter in `filters` and `in` must begin with it.",
  ),
  in: z
    .array(z.string(), `must be a list of up to ${FILTERS_MAX} topic filters, such as ["commands/#"]`)
    .max(FILTERS_MAX)
    .describe(
      "The topic filters that the bridge receives from the remote broker, written with their local names.",
    ),
  mappings: z
    .array(mapping)
    .max(2 * FILTERS_MAX)
    .describe(
      "Topic mappings with their own prefixes. The first matching mapping applies, and takes precedence over `filters` and `in`.",
    ),
  fallbacks: z
    .array(z.string())
    .max(FALLBACKS_MAX)
    .describe("Additional URLs of the remote broker, which are tried in order."),
  clientId: printable(MQTT_MAX)
    .min(1, "must not be empty; leave it out to get one")
    .describe(
      "The bridge's MQTT client id. Defaults to `jangada-NAME-` plus 8 random hex digits. A later PUT that omits it keeps the current id.",
    ),
  username: printable(MQTT_MAX).describe("The user name for the remote broker."),
  password: upToBytes(MQTT_MAX).describe(
    "The password for the remote broker. Responses show `***`; send that to keep the current password.",
  ),
  ca: z.string().describe("The CA certificates to trust instead of the public ones, in PEM format."),
  cert: z
    .string()
    .describe("The client certificate for mutual TLS (mTLS), with its intermediates, in PEM format."),
  key: z
    .string()
    .describe(
      "The private key of the client certificate, in PEM format. Responses show `***`; send that to keep the current key.",
    ),
  verifyHostname: z
    .boolean()
    .describe("If false, the bridge accepts a trusted certificate that was issued for another host name."),
  alpn: printable(255).describe("The ALPN protocol name that the remote broker requires."),
  protocol: z
    .enum(PROTOCOLS)
    .describe("The bridge's MQTT version. The default, `auto`, tries 5.0 and then 3.1.1."),
  keepAliveSeconds: z
    .int(`must be a whole number of seconds from 1 to ${MQTT_MAX}`)
    .min(1)
    .max(MQTT_MAX)
    .describe("The bridge's MQTT keep-alive interval. Defaults to 30 seconds."),
  cleanSession: z
    .boolean()
    .describe(
      "If true, messages published while the bridge is disconnected are dropped in both directions, except outgoing messages whose mapping has `outage` set to `keep`.",
    ),
  outgoingRetain: z
    .boolean()
    .describe("If false, the bridge clears the retain flag on all outgoing messages."),
  notifications: z
    .enum(NOTIFICATIONS)
    .describe(
      "Where the bridge publishes its connection state as a retained 1 or 0: nowhere (the default), on this cluster, or on both brokers.",
    ),
  notificationTopic: printable(limits.topicBytesMax).describe(
    "The topic for the bridge's connection state. Defaults to `$SYS/broker/connection/CLIENTID/state`.",
  ),
  roundRobin: z
    .boolean()
    .describe("If false, the bridge switches from a fallback back to `to` as soon as that URL is reachable."),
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
      since: timestamp
        .nullable()
        .describe("When the bridge last connected or disconnected. Null before the first attempt."),
      protocol: z
        .string()
        .nullable()
        .describe("The MQTT version in use, `5.0` or `3.1.1`. Null while disconnected."),
    })
    .optional()
    .describe(
      "The connection state, present only for a bridge. A bridge's settings are shown only to administrators.",
    ),
  received: z.int().min(0).optional().describe("The number of messages that the bridge has received."),
  refused: z
    .int()
    .min(0)
    .optional()
    .describe("The number of messages that the bridge received but could not store."),
};
