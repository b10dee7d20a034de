/** Schemas, defaults and validation for the consumer settings that clients send. */

import * as z from "zod";
import { isGroupName, isUserName } from "../../../base/access/check.ts";
import { overlap } from "../../../base/access/filters.ts";
import { denialReason, subscriptionDenialReason } from "../../../base/access/refusal-cause.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { PRESET_NAMES } from "../../../base/texts/notification-presets.ts";
import { readBridge, writeBridge } from "../../../services/consumers/bridge/bridge-settings.ts";
import type { ConsumerSettings } from "../../../state-machine/command.ts";
import {
  DEFAULT_RETRIES,
  isBridgeDestination,
  permissionsOfUser,
  problemOfFilter,
} from "../../../state-machine/consumers/consumer-view.ts";
import { hasBrokerScheme } from "../../bridge/address.ts";
import { BRIDGE_ONLY_FIELDS, makeBridge } from "../../bridge/destination.ts";
import { checkTopics, incomingFilters, mappedFilters } from "../../bridge/topic-checks.ts";
import { describeDestination, makeDestination, readDestination, urlOf } from "../../webhook/destination.ts";
import { START_FORMS, startSchema } from "../stream/start-position.ts";
import { bridgeFields } from "./bridge-fields.ts";
import { isEcho, millisecondsOf, retriesOf, retryFields, secondsSchema, upTo } from "./retries.ts";

export { millisecondsOf, secondsSchema as seconds };

const RATE_MIN = 0.001;
const RATE_MAX = 1_000_000;

const PULLED = { order: "none", maxOpen: 1_000 } as const;
const PUSHED = { order: "topic", maxOpen: 16 } as const;
/**
 * The default settings of a consumer that forwards messages to another MQTT broker. The consumer need not
 * enforce an order itself, hence `order: "none"`. All its messages travel over one connection, so they arrive
 * in order anyway.
 */
const BRIDGED = { order: "none", maxOpen: 2_000 } as const;
/**
 * The fixed settings of a webhook with a preset. It must see all waiting messages to combine them, and keeps
 * their order itself.
 */
const NOTIFYING = { order: "none", maxOpen: limits.consumerOpenMax } as const;
const DEFAULTS: ConsumerSettings = {
  ...PULLED,
  filters: [],
  user: "",
  ackWaitMs: 30_000,
  ...DEFAULT_RETRIES,
  destination: "",
};

const FILTERS_EXPECTED = `must be a list of 1 to ${limits.consumerFiltersMax} topic filters, such as ["jobs/#"]`;
const filters = z
  .array(z.string(), FILTERS_EXPECTED)
  .max(limits.consumerFiltersMax)
  .optional()
  .describe(
    "The topic filters to consume. For a bridge, they select the outgoing messages. Only a bridge may have none.",
  );

/** The fields that webhooks and bridges have in common. */
const pushFields = {
  maxRate: z
    .number(`must be a number of messages a second, from ${RATE_MIN} to ${RATE_MAX}`)
    .min(RATE_MIN)
    .max(RATE_MAX)
    .nullable()
    .optional()
    .describe("The maximum number of messages per second that a webhook or bridge sends."),
};

const optionalFields = {
  to: z
    .string()
    .nullable()
    .optional()
    .describe(
      "The URL of a webhook (http, https) or of a bridge's remote broker (mqtt, mqtts, ws, wss). Without it, workers pull the messages.",
    ),
  body: z
    .enum(["record", "payload"])
    .optional()
    .describe("What a webhook sends: the JSON record (the default), or the raw payload."),
  publisher: z
    .boolean("must be true or false")
    .nullish()
    .describe(
      "Whether a webhook sends each message's publisher: in the record, or else in the header `Jangada-Publisher`. The `as` user needs the `publisher` permission.",
    ),
  preset: z
    .enum(PRESET_NAMES)
    .nullish()
    .describe(
      "The notification service at `to`. The webhook then ignores `body`, and sends the waiting changes of each alarm rule as one text. `to` may also be an ntfy topic or a Telegram bot token.",
    ),
  chat: z
    .string('must be a string, such as "-1001234567890" or "@channel"')
    .nullish()
    .describe("The chat id or `@channel` for the preset `telegram`."),
  headers: z
    .record(
      z.string(),
      z.string(),
      'must be names with their values, such as {"Authorization": "Bearer abc"}',
    )
    .nullable()
    .optional()
    .describe(
      "The complete set of custom headers for a webhook's requests. Responses show each value as `***`; send that to keep the current value.",
    ),
  ...pushFields,
  as: z
    .string()
    .refine(isUserName, "must be the name of a user, not of a @group; leave it out to read everything")
    .nullable()
    .optional()
    .describe(
      "The user whose permissions the consumer reads with. This user may also pull from it. Without a user, the consumer may read all topics. Only null removes it.",
    ),
  workers: z
    .array(
      z
        .string()
        .refine((name) => isUserName(name) || isGroupName(name), "must be the name of a user or a @group"),
      `must be a list of up to ${limits.consumerWorkersMax} users and groups, such as ["ana", "@billing"]`,
    )
    .max(limits.consumerWorkersMax)
    .nullable()
    .optional()
    .describe(
      "The users and @groups that may pull, in addition to the `as` user and administrators. They need no grant. Only null removes them.",
    ),
  order: z
    .enum(["none", "topic"])
    .optional()
    .describe(
      "The ordering guarantee. With `topic`, only one message per topic is in progress at a time. Defaults to `topic` for a webhook, and to `none` otherwise.",
    ),
  maxOpen: upTo(limits.consumerOpenMax)
    .optional()
    .describe(
      `The maximum number of messages in progress at a time. Defaults to ${PULLED.maxOpen} for a pull consumer, ${PUSHED.maxOpen} for a webhook and ${BRIDGED.maxOpen} for a bridge.`,
    ),
  ackWaitSeconds: secondsSchema(0.001)
    .optional()
    .describe(
      "The duration of a worker's lease, or the timeout for an endpoint's response. Defaults to 30 seconds.",
    ),
  whenFull: z
    .enum(["refuse", "drop"])
    .optional()
    .describe(
      "What happens when the backlog of a pull consumer is full: publishes to its topics are refused (the default), or it loses its oldest messages. A webhook or a bridge always drops.",
    ),
  ...retryFields,
  ...bridgeFields,
};

export const putSchema = z
  .strictObject({
    filters,
    from: startSchema
      .optional()
      .describe(
        `Where a new consumer starts: ${START_FORMS}. Defaults to \`latest\`. Ignored if the consumer exists.`,
      ),
    ...optionalFields,
  })
  .meta({ id: "ConsumerSettings" });

export const patchSchema = z
  .strictObject({
    filters,
    ...optionalFields,
    paused: z.boolean().optional(),
    seek: startSchema
      .optional()
      .describe(`Where the consumer continues: ${START_FORMS}. Outstanding receipts become stale.`),
  })
  .meta({ id: "ConsumerChange" });

export const testSchema = z
  .strictObject(optionalFields)
  .pick({ to: true, preset: true, chat: true, body: true, headers: true, publisher: true })
  .meta({ id: "WebhookTest" });

type Given = z.output<typeof patchSchema>;

export interface ResolvedConsumerSettings {
  readonly settings: ConsumerSettings;
  /** The webhook's signing secret if this change generated one, otherwise `null`. */
  readonly secret: string | null;
}

function defaultsOf(destination: string): Pick<ConsumerSettings, "order" | "maxOpen"> {
  if (destination === "") return PULLED;
  if (isBridgeDestination(destination)) return BRIDGED;
  return readDestination(destination).preset === undefined ? PUSHED : NOTIFYING;
}

/**
 * Returns a consumer's settings after a PUT, in which omitted fields get their defaults. The user, the workers, a
 * webhook's signing secret and a bridge's client id and CA are carried over from `before`. Other secrets are kept
 * only if the request sends them back masked as `***`.
 */
export function replaceConsumerSettings(
  name: string,
  before: ConsumerSettings | undefined,
  given: Given,
): ResolvedConsumerSettings {
  const { to = null, body = hasBrokerScheme(to ?? "") ? "payload" : "record" } = given;
  const previousDestination = before?.destination ?? "";
  const unset = BRIDGE_ONLY_FIELDS.filter((field) => field !== "clientId" && field !== "ca").map((field) => [
    field,
    null,
  ]);
  return patchConsumerSettings(
    name,
    {
      ...DEFAULTS,
      ...defaultsOf(previousDestination),
      destination: previousDestination,
      user: before?.user ?? "",
      ...(before?.workers && { workers: before.workers }),
    },
    {
      ...Object.fromEntries(unset),
      preset: null,
      chat: null,
      publisher: null,
      headers: null,
      maxRate: null,
      ...(isEcho(before, given) && { ownRetries: false }),
      ...given,
      to,
      body,
    },
  );
}

/** Returns warnings about the omitted fields of a PUT that decide who has access to the consumer's messages. */
export function replacementWarnings(after: ConsumerSettings, given: Given): string[] {
  const warnings: string[] = [];
  const isBridge = isBridgeDestination(after.destination);
  const kept = [
    given.as === undefined && after.user !== "" && ["its user", "--unset as"],
    given.workers === undefined &&
      after.destination === "" &&
      after.workers?.length && ["its workers", "--unset worker"],
    given.ca === undefined && isBridge && readBridge(after.destination).ca && ["its CA", "--unset remote-ca"],
  ].filter((it) => Array.isArray(it));
  if (kept.length > 0)
    warnings.push(
      `the consumer keeps ${kept.map(([what]) => what).join(" and ")}; to change that, send null, or run jangada consumer set NAME ${kept.map(([, flag]) => flag).join(" ")}`,
    );
  return warnings;
}

/** Returns a consumer's settings after a PATCH, in which omitted fields keep their values from `before`. */
export function patchConsumerSettings(
  name: string,
  before: ConsumerSettings,
  given: Given,
): ResolvedConsumerSettings {
  const isBridged =
    given.to === undefined ? isBridgeDestination(before.destination) : hasBrokerScheme(given.to ?? "");
  const { destination, secret, filters } = isBridged ? asBridge(name, before, given) : asOther(before, given);
  const was = defaultsOf(before.destination);
  const is = defaultsOf(destination);
  const way = isBridged ? "bridge" : destination === "" ? "pulled" : "webhook";
  const earlier = was === BRIDGED ? { ...before, backoffMs: DEFAULTS.backoffMs } : before;
  if (given.workers && destination !== "")
    throw invalid("workers: a consumer with `to` is pushed and has no workers; leave one of them out");
  if (given.whenFull === "refuse" && destination !== "")
    throw invalid("whenFull: only a consumer that workers pull can refuse publishes; leave it out");
  if (way !== "webhook" && given.publisher)
    throw invalid(
      "publisher: only a webhook has this setting; a worker asks with ?publisher=true when it pulls",
    );
  if (way !== "webhook" && (given.preset || given.chat))
    throw invalid(
      `${given.preset ? "preset" : "chat"}: it needs the service's http:// or https:// address in \`to\``,
    );
  for (const field of is === NOTIFYING ? (["order", "maxOpen"] as const) : [])
    if (![undefined, is[field], before[field]].includes(given[field]))
      throw invalid(
        `${field}: a webhook with a preset combines its messages, and keeps their order; leave it out`,
      );
  const workers = given.workers === undefined ? before.workers : given.workers;
  const drops = given.whenFull === undefined ? before.dropsWhenFull : given.whenFull === "drop";
  const settings: ConsumerSettings = {
    filters: [...new Set(filters)],
    user: given.as === undefined ? before.user : (given.as ?? ""),
    // If the consumer switches between pull, webhook and bridge delivery, a setting that had the old mode's
    // default (`was`) gets the new mode's default (`is`). For example, a webhook must not inherit the pull
    // default of 1,000 unacknowledged messages (`maxOpen`), or it would receive 1,000 concurrent requests.
    order: given.order ?? (before.order === was.order || isBridged ? is.order : before.order),
    maxOpen: given.maxOpen ?? (before.maxOpen === was.maxOpen ? is.maxOpen : before.maxOpen),
    ...(is === NOTIFYING && is),
    ackWaitMs: given.ackWaitSeconds === undefined ? before.ackWaitMs : millisecondsOf(given.ackWaitSeconds),
    ...retriesOf(earlier, given, way),
    destination,
    ...(workers && { workers: [...new Set(workers)] }),
    ...(drops && destination === "" && { dropsWhenFull: true }),
  };
  return { settings, secret };
}

type Routing = Pick<ConsumerSettings, "destination" | "filters"> & Pick<ResolvedConsumerSettings, "secret">;

const ONLY_WEBHOOKS = "headers: only a webhook has them, whose `to` begins with http:// or https://";

function asBridge(name: string, before: ConsumerSettings, given: Given): Routing {
  if (given.order === "topic")
    throw invalid("order: a bridge keeps the order of all its messages; leave it out");
  if (given.body === "record") throw invalid("body: a bridge sends the messages as they are; leave it out");
  if (given.backoffSeconds?.length)
    throw invalid("backoffSeconds: a bridge chooses its own pauses; leave it out");
  if (given.headers) throw invalid(ONLY_WEBHOOKS);
  const earlier = isBridgeDestination(before.destination) ? readBridge(before.destination) : null;
  const bridge = makeBridge(name, given, earlier);
  const mapped = mappedFilters(bridge.mappings, "out");
  // Find the topic filters that were generated from the bridge's `mappings`, to separate them from those that
  // the user wrote. Even the request may contain generated filters, if the client is sending back settings
  // that it has read.
  const ofMappings = given.filters === undefined ? mappedFilters(earlier?.mappings ?? [], "out") : mapped;
  const own = (given.filters ?? before.filters).filter((filter) => !ofMappings.includes(filter));
  checkTopics(own, bridge);
  return { destination: writeBridge(bridge), secret: null, filters: [...own, ...mapped] };
}

function asOther(before: ConsumerSettings, given: Given): Routing {
  const made = destinationOf(isBridgeDestination(before.destination) ? "" : before.destination, given);
  const stray = BRIDGE_ONLY_FIELDS.find((field) => !Object.hasOwn(pushFields, field) && isSet(given[field]));
  if (stray !== undefined)
    throw invalid(
      `${stray}: only a bridge has it, whose \`to\` begins with mqtt://, mqtts://, ws:// or wss://`,
    );
  const { filters = before.filters } = given;
  if (filters.length === 0) throw invalid(`filters: ${FILTERS_EXPECTED}`);
  for (const filter of filters) {
    const problem = problemOfFilter(filter);
    if (problem !== null) throw new JangadaError("invalid_filter", `filters: ${problem}`);
  }
  return { ...made, filters };
}

function isSet(value: unknown): boolean {
  return value !== undefined && value !== null;
}

/** Returns the destination that a test message goes to: the webhook `before`, if any, changed by `given`. */
export function testDestination(before: string, given: z.output<typeof testSchema>): string {
  const webhook = isBridgeDestination(before) ? "" : before;
  const destination = hasBrokerScheme(given.to ?? "") ? "" : destinationOf(webhook, given).destination;
  if (destination === "")
    throw invalid("to: only a webhook can be tested; give an http:// or https:// address");
  return destination;
}

function destinationOf(before: string, given: Given): { destination: string; secret: string | null } {
  const { to, body, headers, maxRate, preset, chat, publisher } = given;
  const isPushed = before !== "";
  const url = to === undefined && isPushed ? urlOf(before) : to;
  if (typeof url === "string")
    return makeDestination(
      {
        url,
        body: body ?? (isPushed ? describeDestination(before).body : "record"),
        headers,
        maxRate,
        preset,
        chat,
        publisher,
      },
      before,
    );
  if (headers) throw invalid(ONLY_WEBHOOKS);
  if (isSet(maxRate)) throw invalid("maxRate: it needs `to`, since workers pull at their own pace");
  if (body === "payload") throw invalid('body: "payload" needs `to`, since a pull always gives records');
  return { destination: "", secret: null };
}

/**
 * Checks the permissions of the user on whose behalf a consumer runs. Throws `invalid_request` unless:
 *
 * - Each topic filter matches some topic that the user may read. Otherwise the consumer would wait forever.
 * - Each incoming filter of a bridge matches some topic that the user may write. Otherwise the bridge would
 *   drop the messages.
 * - For a webhook that sends publishers, the user may see those of all the topics that it delivers.
 */
export function assertUserPermissions(
  access: AccessRules,
  { user, filters: all, destination }: ConsumerSettings,
): void {
  if (user === "") return;
  const permissions = permissionsOfUser(access, user);
  const withPublisher =
    destination !== "" && !isBridgeDestination(destination) && readDestination(destination).publisher;
  const hidden = withPublisher && all.flatMap((filter) => permissions.withoutPublisher(filter) ?? [])[0];
  if (hidden) {
    const remedy =
      denialReason(permissions, "publisher", hidden) ??
      "grant the user the permission publisher first (`jangada grant`), or leave `publisher` out";
    throw invalid(
      `as: ${JSON.stringify(user)} may not see the publishers of ${JSON.stringify(hidden)}: ${remedy}`,
    );
  }
  const incoming = isBridgeDestination(destination) ? incomingFilters(readBridge(destination)) : [];
  const unreadable = all.find((filter) => permissions.within(filter)?.length === 0);
  const barred =
    unreadable ??
    incoming.find((filter) => permissions.write.every((granted) => overlap(granted, filter) === null));
  if (barred === undefined) return;
  const permission = unreadable === undefined ? "write" : "read";
  const denial =
    unreadable === undefined
      ? denialReason(permissions, "write", barred)
      : subscriptionDenialReason(permissions, barred);
  const remedy = access.user(user)?.blocked
    ? "the user is blocked; unblock it, or name another"
    : (denial ??
      `grant the user permission to ${permission} it first (\`jangada grant\`), or remove \`as\` (null, or --unset as)`);
  throw invalid(
    `as: ${JSON.stringify(user)} may ${permission} nothing of ${JSON.stringify(barred)}: ${remedy}`,
  );
}

/**
 * Returns a destination's URLs: `to`, followed by a bridge's fallbacks. They are unmasked and may contain
 * secrets, so they must not be shown.
 */
export function addressesOf(destination: string): readonly string[] {
  if (!isBridgeDestination(destination)) return destination === "" ? [] : [urlOf(destination)];
  const { url, fallbacks } = readBridge(destination);
  return [url, ...fallbacks];
}

/**
 * Fields that are masked in the audit log: secrets, and certificates, which are long and may have a private
 * key pasted into them.
 */
const UNLOGGED: ReadonlySet<string> = new Set(["password", "key", "cert", "ca"]);

/**
 * Describes the fields of a consumer change for the audit log. URLs are reduced to their origin, because many
 * services put a token in the path.
 */
export function describeConsumerChange(
  given: z.output<typeof putSchema> | Given,
  { destination }: Pick<ConsumerSettings, "destination">,
): string[] {
  const [to, ...fallbacks] = addressesOf(destination)
    .map((address) => new URL(address))
    .map(({ protocol, host }) => `${protocol}//${host}`);
  return Object.entries(given).map(([field, value]) => {
    if (field === "to" && to !== undefined) return `to ${to}`;
    if (field === "headers" && given.headers) return `headers ${JSON.stringify(Object.keys(given.headers))}`;
    if (UNLOGGED.has(field) && value !== null) return `${field} ***`;
    return `${field} ${JSON.stringify(field === "fallbacks" ? fallbacks : value)}`;
  });
}
