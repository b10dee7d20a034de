/**
 * Handles SUBSCRIBE. It finds the start of any requested history, checks permissions and quotas for each
 * filter, and sends SUBACK.
 */

import { isSubscriptionDenied, narrowedBytes } from "../../base/access/permissions.ts";
import { denialReason, NOT_A_WORKER, subscriptionDenialReason } from "../../base/access/refusal-cause.ts";
import { ERROR_CODES, type ErrorCode, JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { UserAccount } from "../../services/security/usage.ts";
import type { SubscriptionOptions } from "../../state-machine/command.ts";
import { type CommandResult, LATE } from "../../state-machine/effects.ts";
import type { Draft, SubscribeCommand } from "../../state-machine/sessions/commands.ts";
import { isNamedWorker, mayJoin } from "../../state-machine/shared-subscriptions/admission.ts";
import type { DisconnectReason } from "../connection-log.ts";
import { Pause } from "./connection.ts";
import type { LocalSubscription } from "./delivery/latest-source.ts";
import { SubscribeHistoryRequest, withRetainedOnce } from "./history-request.ts";
import { SubscribeLatestRequest } from "./latest-request.ts";
import { Reason } from "./packets/reason-codes.ts";
import { isTransient, isUnanswerable, reasonFor } from "./packets/refusal.ts";
import { decodeSubscribe, encodeSuback } from "./packets/subscribe.ts";
import { SubscribePublisherRequest } from "./publisher-request.ts";
import { clientWarningLogger, logRefused } from "./refusal-notices.ts";
import { fullFilterOf, type SubscribingClient, type Subscriptions, wantsRetained } from "./subscriptions.ts";
import { isSysFilter } from "./sys/sys-board.ts";

const LIMIT_MESSAGES = {
  too_many_subscriptions:
    "the client has as many filters as it may: use wildcards, or raise --max-subscriptions",
  quota_exceeded: ERROR_CODES.quota_exceeded,
  memory_full: NO_MEMORY_FOR_CLIENTS,
} as const;

const UNREPORTABLE: DisconnectReason = {
  code: "subscription_refused",
  detail: "a subscription was refused, which MQTT 3.1 cannot report",
};

/** A decoded SUBSCRIBE. */
interface Request {
  readonly packetId: number;
  readonly subscriptions: readonly (SubscriptionOptions | null)[];
  readonly history: SubscribeHistoryRequest | null;
  readonly latest?: SubscribeLatestRequest | null;
  readonly publisher: SubscribePublisherRequest | null;
}

/** A subscription that the cluster has to commit, and the index of its reason code in SUBACK. */
interface Replicated {
  readonly at: number;
  readonly options: SubscriptionOptions;
}

/**
 * Handles a SUBSCRIBE and responds with one code per filter, in order (MQTT-3.8.4-6). Throws `PacketRefused`
 * if `decodeSubscribe` rejects the packet.
 */
export function handleSubscribe(client: SubscribingClient, bytes: Buffer, start: number, end: number): void {
  const { packetId, subscriptions: asked, userProperties } = decodeSubscribe(client.level, bytes, start, end);
  const subscriptions = client.connect.isBridge ? asked.map(subscriptionOfBridge) : asked;
  const latest = SubscribeLatestRequest.in(userProperties, client);
  const publisher = SubscribePublisherRequest.in(userProperties);
  const history =
    latest !== null ? null : SubscribeHistoryRequest.in(userProperties, clientWarningLogger(client));
  if (history === null) subscribeWithinQuota(client, { packetId, subscriptions, history, latest, publisher });
  else
    void subscribeWithHistory(
      client,
      { packetId, subscriptions: subscriptions.map(withRetainedOnce), history, publisher },
      history,
    );
}

/**
 * Searches for the start of the requested history, and then subscribes. Reading pauses during the search, so
 * a client has only one search at a time, and its later packets stay in order.
 */
async function subscribeWithHistory(
  client: SubscribingClient,
  request: Request,
  history: SubscribeHistoryRequest,
): Promise<void> {
  const { connection, context } = client;
  connection.pause(Pause.Search);
  context.pendingFilters.add(request.subscriptions.length);
  try {
    await history.search(client, filtersToSearch(client, request));
  } catch (error) {
    if (!(error instanceof JangadaError))
      context.logger.error({ clientId: client.id, err: error }, "a subscription failed");
    history.failure =
      error instanceof JangadaError ? error : { code: "internal", message: ERROR_CODES.internal };
    const { code, message } = history.failure;
    // Disconnect on a temporary error, because client libraries resubscribe after a lost connection, but not
    // after a rejected subscription.
    if (isTransient(code) || isUnanswerable(code)) client.fail(code, message);
  }
  context.pendingFilters.remove(request.subscriptions.length);
  if (!connection.isOpen) return;
  connection.finishPacket(() => subscribeWithinQuota(client, request));
  client.unpause(Pause.Search);
}

/**
 * Returns the filters of a SUBSCRIBE for which past messages must be looked up. The list is empty if the
 * session already subscribes to all of them, as when devices repeat their SUBSCRIBE after a reconnect.
 */
function filtersToSearch(
  { access, context, subscriptions }: SubscribingClient,
  request: Request,
): readonly SubscriptionOptions[] {
  const filters: SubscriptionOptions[] = [];
  let bytes = 0;
  for (const asked of request.subscriptions) {
    if (asked?.share !== "" || context.denySubscribe.includes(asked.filter)) continue;
    const narrowed = access.permissions.narrow(asked);
    filters.push(narrowed);
    bytes += narrowedBytes([narrowed]);
    // A wildcard filter is replaced by the parts that the client may read, so `#` can become one filter per
    // permission. Stop once these exceed the size limit for one client.
    if (bytes > limits.narrowedBytesMax) return filters;
  }
  return subscriptions.isIdle && filters.every((it) => subscriptions.includes(it)) ? [] : filters;
}

function subscribeWithinQuota(client: SubscribingClient, request: Request): void {
  const { subscriptions } = request;
  const { access, connection, context } = client;
  const { usage } = context.gate;
  if (!usage.mustAsk(access.permissions.limits, "subscriptions")) {
    subscribeTo(client, request);
    return;
  }
  connection.pause(Pause.Capacity);
  const wanted = { connections: 0, subscriptions: subscriptions.length };
  context.pendingFilters.add(subscriptions.length);
  void usage.withCapacity(access.identity.user, access.permissions.limits, wanted, () => {
    context.pendingFilters.remove(subscriptions.length);
    if (!connection.isOpen) return;
    connection.finishPacket(() => subscribeTo(client, request));
    client.unpause(Pause.Capacity);
  });
}

function subscribeTo(client: SubscribingClient, request: Request): void {
  const { subscriptions, history, latest, publisher } = request;
  const extension = latest ?? history;
  const replicated: Replicated[] = [];
  const added: SubscriptionOptions[] = [];
  const quota = new Quota(client);
  const sys = new SysPart();
  const codes = subscriptions.map((wanted, at): Reason => {
    if (wanted === null) return refused(client, request, "invalid_filter", "");
    const isGroup = wanted.share !== "";
    const { permissions } = client.access;
    const options = isGroup ? wanted : permissions.narrow(wanted);
    const { filter, share, qos } = options;
    const isDenied = isGroup ? !mayJoinGroup(client, options) : isSubscriptionDenied(options);
    if (isDenied || client.context.denySubscribe.includes(filter)) {
      const denial =
        share === ""
          ? subscriptionDenialReason(permissions, filter)
          : denialReason(permissions, "read", filter);
      return refused(client, request, "not_authorized", filter, denial);
    }
    if (isGroup && !isWorkerOf(client, options))
      return refused(client, request, "not_authorized", fullFilterOf(options), NOT_A_WORKER);
    const failure =
      extension?.failureFor(options) ?? publisher?.failureFor(options, client.access.permissions);
    if (failure) return refused(client, request, failure.code, fullFilterOf(options), failure.message);
    const isLocal = !client.session.isPersistent && share === "";
    const existed = isLocal && client.subscriptions.has(filter);
    const noMemory = isLocal ? client.context.broker.memory.lackFor(client.access.identity.user, at) : null;
    const lack = existed ? null : noMemory === null ? quota.take(options) : "memory_full";
    if (lack !== null)
      return refused(client, request, lack, fullFilterOf(options), noMemory ?? LIMIT_MESSAGES[lack]);
    if (publisher !== null) client.subscriptions.askForPublishers();
    if (isLocal) {
      client.subscriptions.add(localSubscription(options, request), history !== null);
      extension?.granted(existed);
      publisher?.granted();
      if (!existed) added.push(options);
      sys.add(options, existed);
    } else replicated.push({ at, options });
    return qos;
  });
  if (replicated.length === 0) acknowledge(client, request, codes);
  else subscribe(client, request, replicated, codes);
  if (history?.after !== undefined && added.length > 0)
    client.subscriptions.applyChanges({ after: history.after, subscriptions: added });
  client.subscriptions.count();
  sys.watchAt(client);
}

function mayJoinGroup(
  { access, subscriptions }: SubscribingClient,
  { share, filter }: SubscriptionOptions,
): boolean {
  if (mayJoin(access.permissions, filter, false)) return true;
  return mayJoin(access.permissions, filter, true) && subscriptions.includes({ share, filter });
}

function isWorkerOf({ access, context }: SubscribingClient, { share, filter }: SubscriptionOptions): boolean {
  const { state } = context.broker;
  return isNamedWorker(state.access, access.identity, state.shares.find(share, filter)?.workers ?? []);
}

function localSubscription(options: SubscriptionOptions, { latest, publisher }: Request): LocalSubscription {
  const asked = publisher ? { ...options, withPublisher: true } : options;
  return latest ? { ...asked, latestMs: latest.intervalMs } : asked;
}

/**
 * Sends SUBACK. In MQTT 3.1, SUBACK cannot report a failure, which leaves two cases:
 *
 * - An unauthorized filter is reported as granted, as that version prescribes.
 * - Any other failure closes the connection, so that the client does not wait for messages that never come.
 */
function acknowledge(
  client: SubscribingClient,
  { packetId, subscriptions: asked, history, latest, publisher }: Request,
  codes: readonly Reason[],
): void {
  const { wantsProblemInformation, packetBytesMax } = client.connect;
  const others = (latest ?? history)?.details;
  // Include properties only if the client requested problem information (MQTT-3.1.2-29).
  const details = wantsProblemInformation ? (publisher?.addTo(others) ?? others) : undefined;
  const said = client.connect.isMqtt31
    ? codes.map((code, at) => (code === Reason.NotAuthorized ? (asked[at]?.qos ?? 0) : code))
    : codes;
  const failure = client.connect.isMqtt31 ? said.find((code) => code >= Reason.UnspecifiedError) : undefined;
  if (failure === undefined)
    client.respond(encodeSuback(client.level, packetId, said, details, packetBytesMax));
  else client.connection.close(UNREPORTABLE);
}

/** Collects the accepted `$SYS` filters of one SUBSCRIBE, which this node serves locally. */
class SysPart {
  readonly #wanted: SubscriptionOptions[] = [];
  #isAny = false;

  add(options: SubscriptionOptions, existed: boolean): void {
    if (!isSysFilter(options)) return;
    this.#isAny = true;
    if (wantsRetained(options, existed)) this.#wanted.push(options);
  }

  /** Starts to send `$SYS` messages for the collected filters. Must be called after SUBACK is written. */
  watchAt(client: SubscribingClient): void {
    if (this.#isAny && !client.isEnded) client.subscriptions.watchSys(this.#wanted);
  }
}

/**
 * Enforces the limits on a client's subscriptions while one SUBSCRIBE is handled. A topic filter that the
 * client already has does not count again.
 */
class Quota {
  readonly #subscriptions: Subscriptions;
  readonly #account: UserAccount;
  readonly #left: number;
  #taken = 0;
  #narrowedBytes: number;

  constructor({ context, subscriptions, access }: SubscribingClient) {
    this.#subscriptions = subscriptions;
    this.#account = access.account;
    this.#narrowedBytes = access.permissions.isAdmin ? 0 : subscriptions.narrowedBytes;
    this.#left = (context.subscriptionsMax ?? limits.subscriptionsMax) - subscriptions.size;
  }

  /**
   * Counts one subscription towards the limits. Returns `null` on success, or the error code of the exceeded
   * limit.
   */
  take(options: SubscriptionOptions): keyof typeof LIMIT_MESSAGES | null {
    if (this.#subscriptions.includes(options)) return null;
    this.#narrowedBytes += narrowedBytes([options]);
    if (this.#taken >= this.#left || this.#narrowedBytes > limits.narrowedBytesMax)
      return "too_many_subscriptions";
    if (!this.#account.hasCapacity("subscriptions", this.#taken + 1)) return "quota_exceeded";
    this.#taken += 1;
    return null;
  }
}

function subscribe(
  client: SubscribingClient,
  request: Request,
  replicated: readonly Replicated[],
  codes: Reason[],
): void {
  const { history, publisher } = request;
  const { context, session, connection } = client;
  const { number, epoch } = session;
  const subscriptions = replicated.map(({ options }) => options);
  client.beforeSubscribe();
  client.subscriptions.commandSubmitted(replicated.length);
  client.subscriptions.filtersAsked += replicated.length;
  const command: Draft<SubscribeCommand> = { kind: "subscribe", session: number, epoch, subscriptions };
  if (history?.after !== undefined) command.historyAfter = history.after;
  if (publisher !== null) command.withPublisher = true;
  context.broker.submit(command, (result) => {
    client.subscriptions.filtersAsked -= replicated.length;
    client.subscriptions.commandCompleted(replicated.length);
    if (!connection.isOpen) return;
    if (result.kind === "failed" && (result === LATE || isUnanswerable(result.code))) {
      client.fail(result.code, "SUBSCRIBE could not be acknowledged");
      return;
    }
    const sys = new SysPart();
    for (const [index, { at, options }] of replicated.entries()) {
      const code = subscriptionErrorAt(result, index);
      if (code !== null) codes[at] = refused(client, request, code, fullFilterOf(options));
      else {
        const existed = result.kind === "subscribed" && result.subscriptions[index]?.existed === true;
        sys.add(options, existed);
        history?.granted(existed);
        publisher?.granted();
      }
    }
    acknowledge(client, request, codes);
    if (!connection.isOpen) return;
    if (result.kind === "subscribed") connection.attempt(() => client.delivery.subscriptionsChanged());
    sys.watchAt(client);
  });
}

/**
 * Returns the error code for the subscription at `index` in a command's result, or `null` if it succeeded.
 */
function subscriptionErrorAt(result: CommandResult, index: number): ErrorCode | null {
  if (result.kind === "failed") return result.code;
  return result.kind === "subscribed" ? (result.subscriptions[index]?.refused ?? null) : "internal";
}

/**
 * Counts and logs a rejected subscription, and returns its SUBACK reason code. `filter` is the topic filter
 * to log, or "" if it is invalid.
 */
function refused(
  client: SubscribingClient,
  { history, latest, publisher }: Request,
  code: ErrorCode,
  filter: string,
  detail?: string,
): Reason {
  for (const extension of [history, latest, publisher]) extension?.refused(code, detail);
  client.context.metrics.refused(code);
  logRefused(client, code, { filter, detail }, "subscribe_refused");
  return reasonFor("suback", code);
}

/**
 * Enables No Local and Retain As Published (MQTT 5.0, 3.8.3.1) for an MQTT 3.1 or 3.1.1 bridge, which cannot
 * request them. Its own messages must not loop back, and retained messages must stay retained on the other
 * broker. A shared subscription cannot have No Local (MQTT-3.8.3-4).
 */
function subscriptionOfBridge(asked: SubscriptionOptions | null): SubscriptionOptions | null {
  return asked === null ? null : { ...asked, noLocal: asked.share === "", retainAsPublished: true };
}
