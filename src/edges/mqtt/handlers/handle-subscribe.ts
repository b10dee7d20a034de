/**
 * SUBSCRIBE (MQTT 3.1.1 and 5.0, 3.8): filters are granted, or refused one by one in SUBACK. Those of a session that is kept, and shared ones of
 * any, are the group's: SUBACK waits until it has committed them. The others stand when the chunk was read.
 */

import { isUnreadable, narrowedBytes } from "../../../access/rights.js";
import type { SubscriptionOptions } from "../../../commands/command.js";
import { ERROR_CODES } from "../../../errors.js";
import { limits } from "../../../limits.js";
import type { Account } from "../../../security/usage.js";
import type { CommandResult } from "../../../state-machine/effects.js";
import type { Client } from "../client.js";
import { subscriptionOfBridge } from "../connect/bridge.js";
import { nameOf, wantsRetained } from "../local-subscriptions.js";
import { reasonFor } from "../packets/error-reasons.js";
import type { Reason } from "../packets/reason-codes.js";
import { decodeSubscribe, encodeSuback } from "../packets/subscribe.js";
import { isNoAnswer, type RefusalCode } from "../refusal.js";
import { logRefused } from "../refused-log.js";
import { isSysFilter } from "../sys/sys-board.js";

const NO_ROOM = {
  too_many_subscriptions:
    "the client has as many filters as it may: use wildcards, or raise --max-subscriptions",
  quota_exceeded: ERROR_CODES.quota_exceeded,
} as const;

/** A subscription that the group has to commit, and its place in SUBACK. */
interface Replicated {
  readonly at: number;
  readonly options: SubscriptionOptions;
}

/** Answers with one code a filter, in their order (MQTT-3.8.4-6). Throws `PacketRefused` as `decodeSubscribe` does. */
export function handleSubscribe(client: Client, bytes: Buffer, start: number, end: number): void {
  const { packetId, subscriptions: asked } = decodeSubscribe(client.level, bytes, start, end);
  const subscriptions = client.connect.isBridge ? asked.map(subscriptionOfBridge) : asked;
  const replicated: Replicated[] = [];
  const room = new Room(client, subscriptions.length);
  const sys = new SysPart();
  const codes = subscriptions.map((wanted, at): Reason => {
    if (wanted === null) return refused(client, "invalid_filter", "");
    const options = client.access.rights.narrow(wanted);
    const { filter, share, qos } = options;
    if (isUnreadable(options) || client.context.denySubscribe.includes(filter))
      return refused(client, "not_authorized", filter);
    const isHere = !client.session.isKept && share === "";
    const existed = isHere && client.subscriptions.has(filter);
    const lack = existed ? null : room.take(options);
    if (lack !== null) return refused(client, lack, nameOf(options), NO_ROOM[lack]);
    if (isHere) {
      client.subscriptions.add(options);
      sys.add(options, existed);
    } else replicated.push({ at, options });
    return qos;
  });
  if (replicated.length === 0) client.answer(encodeSuback(client.level, packetId, codes));
  else subscribe(client, packetId, codes, replicated);
  client.countSubscriptions();
  sys.watchAt(client);
}

/** What of a SUBSCRIBE was granted and is about `$SYS`: nothing of that is the group's. */
class SysPart {
  readonly #wanted: SubscriptionOptions[] = [];
  #isAny = false;

  add(options: SubscriptionOptions, existed: boolean): void {
    if (!isSysFilter(options)) return;
    this.#isAny = true;
    if (wantsRetained(options, existed)) this.#wanted.push(options);
  }

  /** To be called when SUBACK is written. */
  watchAt(client: Client): void {
    if (this.#isAny) client.watchSys(this.#wanted);
  }
}

/**
 * What a client may still subscribe to. Filters that it has are replaced and take none. What the group has of it is looked at only where not all might have
 * room: a client that asks for one filter after the other would be slowed by those that it has.
 */
class Room {
  readonly #replicated: Set<string> | null = null;
  readonly #account: Account;
  #left: number;
  #taken = 0;
  #narrowedBytes: number;

  constructor({ context, session, subscriptions, filtersAsked, access }: Client, filters: number) {
    this.#account = access.account;
    this.#narrowedBytes = access.rights.isAdmin ? 0 : narrowedBytes(subscriptions.all());
    const max = context.subscriptionsMax ?? limits.subscriptionsMax;
    const records = context.broker.session(session.number)?.subscriptions ?? [];
    this.#left = max - subscriptions.size - filtersAsked - records.length;
    if (this.#left >= filters && access.rights.limits.subscriptions === 0) return;
    const standing = records.filter(({ until }) => until === Number.POSITIVE_INFINITY);
    this.#replicated = new Set(standing.map(nameOf));
    this.#left += records.length - standing.length;
  }

  /** `null` when there was room. */
  take(options: SubscriptionOptions): keyof typeof NO_ROOM | null {
    if (this.#replicated?.has(nameOf(options)) === true) return null;
    this.#narrowedBytes += narrowedBytes([options]);
    if (this.#taken >= this.#left || this.#narrowedBytes > limits.narrowedBytesMax)
      return "too_many_subscriptions";
    if (!this.#account.hasRoom("subscriptions", this.#taken + 1)) return "quota_exceeded";
    this.#taken += 1;
    return null;
  }
}

function subscribe(
  client: Client,
  packetId: number,
  codes: Reason[],
  replicated: readonly Replicated[],
): void {
  const { context, session, connection, level } = client;
  const { number, epoch } = session;
  const subscriptions = replicated.map(({ options }) => options);
  client.awaitAnswer();
  client.filtersAsked += replicated.length;
  context.broker.submit({ kind: "subscribe", session: number, epoch, subscriptions }, (result) => {
    client.filtersAsked -= replicated.length;
    client.answered();
    if (!connection.isOpen) return;
    if (result.kind === "failed" && isNoAnswer(result.code)) {
      client.fail(result.code, "SUBSCRIBE could not be answered");
      return;
    }
    const sys = new SysPart();
    for (const [index, { at, options }] of replicated.entries()) {
      const code = refusalOf(result, index);
      if (code !== null) codes[at] = refused(client, code, nameOf(options));
      else sys.add(options, result.kind === "subscribed" && result.subscriptions[index]?.existed === true);
    }
    client.answer(encodeSuback(level, packetId, codes));
    if (result.kind === "subscribed") connection.attempt(() => client.delivery.subscriptionsChanged());
    sys.watchAt(client);
  });
}

/** Why the subscription at this place was not made; `null` when it was. */
function refusalOf(result: CommandResult, index: number): RefusalCode | null {
  if (result.kind === "failed") return result.code;
  return result.kind === "subscribed" ? (result.subscriptions[index]?.refused ?? null) : "internal";
}

/** `filter`: as it was written; "" for one that is none. */
function refused(client: Client, code: RefusalCode, filter: string, detail?: string): Reason {
  client.context.metrics.refused(code);
  logRefused(client, code, { filter, detail }, "a subscription was refused");
  return reasonFor("suback", code);
}
