/** Finds the consumer that a request names, and decides whether the client may use it. */
import * as z from "zod";
import { quoted } from "../../../../common/format.ts";
import type { Identity } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { isConsumerName, REFUSED_QUEUE } from "../../../base/topic-names/topic-name.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { type Consumer, mayPull, permissionsOfUser } from "../../../state-machine/consumers/consumer-view.ts";
import { accessError, assertMet } from "../access/requirement.ts";
import type { HttpContext } from "../context.ts";

type Context = Pick<HttpContext, "broker" | "cluster" | "consumers" | "gate">;

/** This does not say "consumer", because webhooks, notifications and bridges have such names too. */
const NAME_RULE =
  "a name has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or a digit";

/** The schema of the path parameters for routes under /consumers/:name. */
export const consumerParams = {
  name: z
    .string()
    .refine(isConsumerName, NAME_RULE)
    .describe(
      "The consumer's name: 1 to 128 letters, digits, `.`, `_` and `-`, beginning with a letter or a digit.",
    ),
};

/** Like `consumerParams`, for the routes of failed jobs and dead letters. */
export const queueParams = {
  name: z
    .string()
    .refine((name) => name === REFUSED_QUEUE || isConsumerName(name), NAME_RULE)
    .describe("The consumer's name, or `$schema` for the dead letters of refused publishes."),
};

/** Returns the error for a client that is no worker. It is the same whether or not the consumer exists. */
function notAWorker(identity: Identity, name: string, action: string): JangadaError {
  const refused = `${action} the consumer ${JSON.stringify(name)}`;
  if (identity.user === "") {
    const { code, message } = accessError(identity, refused);
    return new JangadaError(
      code,
      `${message}; \`jangada consumer set ${name} --worker USER\` names its workers`,
    );
  }
  const worker = `--worker${identity.user.startsWith("-") ? "=" : " "}${quoted(identity.user)}`;
  const remedy = `there is no such consumer, or the client is neither its user (\`as\`) nor one of its workers, or a deny rule applies to all of its topics; an administrator can check that with \`jangada consumer show\`, and name the workers with \`jangada consumer set ${name} ${worker}\``;
  return accessError(identity, refused, remedy);
}

/**
 * Returns whether a client may currently pull messages from the consumer. Besides checking the permission,
 * this rejects expired credentials and tokens whose signing key the issuer has withdrawn.
 */
export function isAuthorizedWorker(
  { broker, gate }: Context,
  identity: Identity,
  { settings }: Consumer,
): boolean {
  return gate.admits(identity) && mayPull(broker.state, identity, settings);
}

/** Returns a consumer's filters, restricted to the topics that its user may read. */
export function consumedFilters(
  { broker }: Context,
  { settings: { user, filters } }: Consumer,
): readonly string[] {
  if (user === "") return filters;
  const permissions = permissionsOfUser(broker.state.access, user);
  return filters.flatMap((filter) => permissions.within(filter) ?? filter);
}

export function mayMonitor(gate: Gate, identity: Identity): boolean {
  return gate.permissionsOf(identity).mayRead("$SYS/#");
}

export function notFound(name: string): JangadaError {
  const detail = `there is no consumer ${JSON.stringify(name)}; \`jangada consumer ls\` lists them`;
  return new JangadaError("consumer_not_found", detail);
}

/**
 * Returns the named consumer if the client may pull from it, and throws otherwise. A client that may not list
 * consumers gets the same error for a missing consumer as for a forbidden one, so it cannot probe for names.
 * `action` is the verb that follows "may not" in the error message.
 */
export function consumerOfWorker(
  context: Context,
  identity: Identity,
  name: string,
  action: string,
): Consumer {
  const consumer = context.consumers.byName(name);
  if (consumer !== undefined && isAuthorizedWorker(context, identity, consumer)) return consumer;
  assertMet(context.gate, identity, "admission");
  if (consumer === undefined && mayMonitor(context.gate, identity)) throw notFound(name);
  throw notAWorker(identity, name, action);
}

/**
 * Error codes that a lagging node may return wrongly, just after a consumer was created or changed through
 * another node.
 */
const DUE_TO_LAG: ReadonlySet<string> = new Set([
  "consumer_not_found",
  "consumer_pushed",
  "not_authorized",
  "login_required",
]);

/**
 * Returns the named pull consumer if the client may pull from it. Throws like `consumerOfWorker`, and throws
 * `consumer_pushed` for a webhook or a bridge.
 */
export function pulledConsumer(context: Context, identity: Identity, name: string): Consumer {
  const consumer = consumerOfWorker(context, identity, name, "pull from");
  // Clients may not pull from a consumer that pushes its messages to a webhook or a bridge. If a client
  // acknowledged a message, the pushing node would wrongly conclude that its own delivery had succeeded.
  if (consumer.settings.destination !== "") throw new JangadaError("consumer_pushed");
  return consumer;
}

/**
 * Checks that the client may pull from the named consumer, and calls `use` in the same turn of the event
 * loop, so the permission cannot change in between.
 */
export function asWorker<Result>(
  context: Context,
  identity: Identity,
  name: string,
  use: (consumer: Consumer) => Promise<Result>,
): Promise<Result> {
  return retryAfterCatchUp(context, () => use(pulledConsumer(context, identity, name)));
}

/**
 * Runs `attempt`. If it fails with an error that replication lag could explain, waits until this node has
 * caught up and runs it once more.
 */
export async function retryAfterCatchUp<Result>(
  context: Context,
  attempt: () => Promise<Result>,
): Promise<Result> {
  try {
    return await attempt();
  } catch (error) {
    if (!(error instanceof JangadaError && DUE_TO_LAG.has(error.code))) throw error;
  }
  await context.cluster.readBarrier();
  return attempt();
}
