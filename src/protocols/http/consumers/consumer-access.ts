/** Finds the consumer that a request names, and decides whether the client may use it. */
import * as z from "zod";
import type { Login } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import type { Gate } from "../../../services/security/gate.js";
import { type Consumer, mayPull, problemOfName } from "../../../state-machine/consumers/consumer-view.js";
import { assertMet, refusal } from "../access/requirement.js";
import type { HttpContext } from "../context.js";

type Context = Pick<HttpContext, "broker" | "cluster" | "consumers" | "gate">;

/** The `params` of a path that begins with /consumers/:name. */
export const consumerParams = {
  name: z
    .string()
    .refine((name) => problemOfName(name) === null, {
      error: ({ input }) => problemOfName(String(input)) ?? "",
    })
    .describe("1 to 128 letters, digits, `.`, `_` and `-`, beginning with a letter or a digit."),
};

const WORKERS =
  "there is no such consumer, or the login is neither its user (`as`) nor one of its workers; an administrator can check that with `jangada consumer show`, and name the workers with `jangada consumer set --worker`";

/** Unlike `mayPull`, this knows of expired logins and withdrawn keys. */
export function isWorker({ broker, gate }: Context, login: Login, { settings }: Consumer): boolean {
  return gate.admits(login) && mayPull(broker.state.access, login, settings);
}

export function mayMonitor(gate: Gate, login: Login): boolean {
  return gate.rightsOf(login).mayRead("$SYS/#");
}

export function notFound(name: string): JangadaError {
  const detail = `there is no consumer ${JSON.stringify(name)}; \`jangada consumer ls\` lists them`;
  return new JangadaError("consumer_not_found", detail);
}

/**
 * The consumer, if the login may pull from it. A client that cannot list consumers gets the same refusal for a missing one as for
 * a forbidden one, so that it cannot probe for names. `deed` follows "may not".
 */
export function consumerOfWorker(context: Context, login: Login, name: string, deed: string): Consumer {
  const consumer = context.consumers.byName(name);
  if (consumer !== undefined && isWorker(context, login, consumer)) return consumer;
  assertMet(context.gate, login, "admission");
  if (consumer === undefined && mayMonitor(context.gate, login)) throw notFound(name);
  throw refusal(login, `${deed} the consumer ${JSON.stringify(name)}`, WORKERS);
}

/** What a node that is behind may answer wrongly, when another node has just made or changed the consumer. */
const DUE_TO_LAG: ReadonlySet<string> = new Set([
  "consumer_not_found",
  "consumer_pushed",
  "not_authorized",
  "login_required",
]);

/** As `consumerOfWorker`, for a consumer that workers pull from. */
export function pulledConsumer(context: Context, login: Login, name: string): Consumer {
  const consumer = consumerOfWorker(context, login, name, "pull from");
  // An acknowledgement that reached the pushing node would pass for one of the pusher's own.
  if (consumer.settings.destination !== "") throw new JangadaError("consumer_pushed");
  return consumer;
}

/** Calls `use` with the consumer in the turn in which the right was checked. */
export function asWorker<Result>(
  context: Context,
  login: Login,
  name: string,
  use: (consumer: Consumer) => Promise<Result>,
): Promise<Result> {
  return despiteLag(context, () => use(pulledConsumer(context, login, name)));
}

/** A refusal of `attempt` counts only once this node has caught up. */
export async function despiteLag<Result>(context: Context, attempt: () => Promise<Result>): Promise<Result> {
  try {
    return await attempt();
  } catch (error) {
    if (!(error instanceof JangadaError && DUE_TO_LAG.has(error.code))) throw error;
  }
  await context.cluster.readBarrier();
  return attempt();
}
