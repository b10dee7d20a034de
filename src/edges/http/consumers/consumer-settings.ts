/** The settings of a consumer as clients send them: their schemas, defaults and checks. */
import * as z from "zod";
import { isUserName } from "../../../access/check.js";
import type { AccessRules } from "../../../access/rules.js";
import type { Broker } from "../../../broker.js";
import { type ConsumerSettings, SEEK_LATEST } from "../../../commands/command.js";
import { JangadaError } from "../../../errors.js";
import { limits } from "../../../limits/limits.js";
import { problemOfFilter, rightsOfUser } from "../../../state-machine/consumers/consumer-view.js";
import { describeDestination, makeDestination, urlOf } from "../../webhook/destination.js";
import { readCursor } from "../stream/cursor.js";

const SECONDS_MAX = limits.consumerWaitMsMax / 1_000;
const ATTEMPTS_MAX = 1_000_000;

const PULLED = { order: "none", maxOpen: 1_000 } as const;
const PUSHED = { order: "topic", maxOpen: 16 } as const;
const DEFAULTS: ConsumerSettings = {
  ...PULLED,
  filters: [],
  user: "",
  ackWaitMs: 30_000,
  maxAttempts: 5,
  backoffMs: [1_000, 5_000, 30_000, 120_000],
  destination: "",
};

export function seconds(min = 0, max = SECONDS_MAX): z.ZodNumber {
  return z.number(`must be a number of seconds from ${min} to ${max}`).min(min).max(max);
}

export function millisecondsOf(count: number): number {
  return Math.round(count * 1_000);
}

function upTo(max: number): z.ZodInt {
  return z.int(`must be a whole number from 1 to ${max}`).min(1).max(max);
}

const place = z.string('must be "earliest", "latest" or an event id');

const filters = z
  .array(z.string(), `must be a list of 1 to ${limits.consumerFiltersMax} topic filters, such as ["jobs/#"]`)
  .min(1)
  .max(limits.consumerFiltersMax);

const optionalFields = {
  to: z
    .string()
    .nullable()
    .optional()
    .describe("The cluster pushes to this address; without one, workers pull."),
  body: z
    .enum(["record", "payload"])
    .optional()
    .describe("What a push carries: the JSON record (the default), or the bare payload."),
  as: z
    .string()
    .refine(isUserName, "must be the name of a user, not of a @group; leave it out to read everything")
    .nullable()
    .optional()
    .describe(
      "It reads with this user's grants, and the user may pull from it. Without one it reads everything.",
    ),
  order: z
    .enum(["none", "topic"])
    .optional()
    .describe(
      "`topic`: one open message for each topic. The default is `none` for pulling and `topic` for pushing.",
    ),
  maxOpen: upTo(limits.consumerOpenMax)
    .optional()
    .describe(
      `Open messages at a time: ${PULLED.maxOpen} for pulling and ${PUSHED.maxOpen} for pushing, unless it is set.`,
    ),
  ackWaitSeconds: seconds(0.001)
    .optional()
    .describe("The length of a lease, and the time that an endpoint has to answer; 30 unless it is set."),
  maxAttempts: upTo(ATTEMPTS_MAX)
    .optional()
    .describe("After so many failed attempts a message goes to `$dead/NAME`; 5 unless it is set."),
  backoffSeconds: z
    .array(
      seconds(),
      `must be a list of up to ${limits.consumerBackoffsMax} numbers of seconds, such as [1, 5, 30]`,
    )
    .max(limits.consumerBackoffsMax)
    .optional()
    .describe("The pause after each failed attempt; the last one repeats. [1, 5, 30, 120] unless it is set."),
};

export const putSchema = z
  .strictObject({
    filters,
    from: place
      .optional()
      .describe(
        "`latest` (the default), `earliest`, or an event id to start after. It counts only for a new consumer.",
      ),
    ...optionalFields,
  })
  .meta({ id: "ConsumerSettings" });

export const patchSchema = z
  .strictObject({
    filters: filters.optional(),
    ...optionalFields,
    paused: z.boolean().optional(),
    seek: place
      .optional()
      .describe("`earliest`, `latest`, or an event id to go on after. Open receipts become stale."),
  })
  .meta({ id: "ConsumerChange" });

type Given = z.output<typeof patchSchema>;

export interface Settled {
  readonly settings: ConsumerSettings;
  /** Set if one was made. */
  readonly secret: string | null;
}

/** PUT: what is not given has its default. Only the secrets come from `before`. */
export function replaced(before: ConsumerSettings | undefined, given: Given): Settled {
  const { to = null, body = "record" } = given;
  const kept = before?.destination ?? "";
  return patched(
    { ...DEFAULTS, ...(kept === "" ? PULLED : PUSHED), destination: kept },
    { ...given, to, body },
  );
}

/** PATCH: what is not given stays. */
export function patched(before: ConsumerSettings, given: Given): Settled {
  const { destination, secret } = destinationOf(before.destination, given);
  const was = before.destination === "" ? PULLED : PUSHED;
  const is = destination === "" ? PULLED : PUSHED;
  for (const filter of given.filters ?? []) {
    const problem = problemOfFilter(filter);
    if (problem !== null) throw new JangadaError("invalid_filter", `filters: ${problem}`);
  }
  const settings: ConsumerSettings = {
    filters: [...new Set(given.filters ?? before.filters)],
    user: given.as === undefined ? before.user : (given.as ?? ""),
    // Defaults follow a change between pulling and pushing: an endpoint would else get 1,000 requests at once.
    order: given.order ?? (before.order === was.order ? is.order : before.order),
    maxOpen: given.maxOpen ?? (before.maxOpen === was.maxOpen ? is.maxOpen : before.maxOpen),
    ackWaitMs: given.ackWaitSeconds === undefined ? before.ackWaitMs : millisecondsOf(given.ackWaitSeconds),
    maxAttempts: given.maxAttempts ?? before.maxAttempts,
    backoffMs: given.backoffSeconds?.map(millisecondsOf) ?? before.backoffMs,
    destination,
  };
  return { settings, secret };
}

function destinationOf(before: string, { to, body }: Given): { destination: string; secret: string | null } {
  const isPushed = before !== "";
  const url = to === undefined && isPushed ? urlOf(before) : to;
  if (typeof url === "string")
    return makeDestination(
      { url, body: body ?? (isPushed ? describeDestination(before).body : "record") },
      before,
    );
  if (body === "payload")
    throw new JangadaError(
      "invalid_request",
      'body: "payload" needs `to`, since a pull always gives records',
    );
  return { destination: "", secret: null };
}

/** A consumer whose user can read nothing of a filter would wait for those messages for ever. */
export function assertReadable(access: AccessRules, { user, filters: all }: ConsumerSettings): void {
  if (user === "") return;
  const rights = rightsOfUser(access, user);
  const unreadable = all.find((filter) => rights.within(filter)?.length === 0);
  if (unreadable === undefined) return;
  const remedy = access.user(user)?.blocked
    ? "the user is blocked; unblock it, or name another"
    : "grant the user the right to read it first (`jangada grant`), or leave `as` out";
  throw new JangadaError(
    "invalid_request",
    `as: ${JSON.stringify(user)} may read nothing of ${JSON.stringify(unreadable)}: ${remedy}`,
  );
}

/** The position after which a consumer goes on. Throws `invalid_cursor`. */
export function positionOf(broker: Broker, field: "from" | "seek", given: string): number {
  if (given === "earliest") return 0;
  if (given === "latest") return SEEK_LATEST;
  try {
    return broker.positionOf(readCursor(given).id);
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    throw new JangadaError(
      error.code,
      `${field} is "earliest", "latest" or the id of a message: ${error.message}`,
    );
  }
}

/** For the audit log. Of an address it has only the origin, because many services put a token into the path. */
export function wordsOfChange(
  given: z.output<typeof putSchema> | Given,
  { destination }: ConsumerSettings,
): string[] {
  return Object.entries(given).map(([field, value]) =>
    field === "to" && destination !== ""
      ? `to ${new URL(urlOf(destination)).origin}`
      : `${field} ${JSON.stringify(value)}`,
  );
}
