/**
 * Parses a SUBSCRIBE's request for history, given in the user properties `jangada-last` and `jangada-since`,
 * and builds the SUBACK properties that report the result.
 */

import type { Warn } from "../../../common/units.ts";
import { ERROR_CODES, type ErrorCode, invalid, JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { SubscriptionOptions } from "../../state-machine/command.ts";
import { FilterSet } from "../../topics/filter-set.ts";
import { findReplayStart, type ReplayWindow, sinceOf } from "../replay-rules.ts";
import type { SubackDetails } from "./packets/subscribe.ts";
import type { SubscribingClient } from "./subscriptions.ts";
import { isSysFilter } from "./sys/sys-board.ts";
import { named, ownProperties } from "./user-properties.ts";

interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
}

const NAMES = ["last", "since"] as const;
const SHARED_NOT_SUPPORTED: Failure = {
  code: "invalid_request",
  message:
    "a shared subscription cannot replay history: leave out jangada-last and jangada-since, or use a consumer",
};
const REPEATED =
  "a subscription that the session already has continues from its current position: unsubscribe first to replay its history";

export class SubscribeHistoryRequest {
  /**
   * The past messages that the client asked for in its SUBSCRIBE begin after this sequence number. It is
   * `undefined` until `search` has found them.
   */
  after: number | undefined;
  /** An error that causes every filter in the SUBSCRIBE to be rejected, or `null` if there is none. */
  failure: Failure | null = null;
  #range: ReplayWindow | null = null;
  #given: readonly string[] = [];
  #refusal: string | undefined;
  #hasNew = false;
  #hasRepeated = false;

  /**
   * Parses a history request from a SUBSCRIBE's user properties. Returns `null` if neither `jangada-last` nor
   * `jangada-since` is present.
   */
  static in(userProperties: Uint8Array | undefined, warn: Warn): SubscribeHistoryRequest | null {
    if (userProperties === undefined) return null;
    const request = new SubscribeHistoryRequest();
    try {
      const textOf = ownProperties(userProperties);
      request.#given = NAMES.filter((name) => textOf(name) !== undefined);
      if (request.#given.length === 0) return null;
      request.#range = {
        last: lastOf(textOf("last")),
        since: sinceOf(textOf("since") ?? "0", named("since"), warn),
      };
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      request.failure = error;
    }
    return request;
  }

  /**
   * Finds the stream position at which the past messages that a SUBSCRIBE asked for begin, and stores it in
   * `this.after`. The client later receives everything from there on, so it misses nothing that is published
   * during the search.
   *
   * The search checks no permissions, so `filters` must match only topics that the client may read.
   */
  async search(
    { context, connection, access }: SubscribingClient,
    filters: readonly SubscriptionOptions[],
  ): Promise<void> {
    const range = this.#range;
    if (range === null || filters.length === 0) return;
    const caller = {
      get destroyed(): boolean {
        return !connection.isOpen;
      },
    };
    this.after = await context.searches.run(access.identity.user, range.last, () =>
      findReplayStart(context, caller, new FilterSet(filters), range),
    );
  }

  failureFor({ share }: SubscriptionOptions): Failure | null {
    return this.failure ?? (share === "" ? null : SHARED_NOT_SUPPORTED);
  }

  granted(existed: boolean): void {
    if (existed) this.#hasRepeated = true;
    else this.#hasNew = true;
  }

  /**
   * Records why a filter was rejected. Only the first reason is kept, because a SUBACK has only one Reason
   * String.
   */
  refused(code: ErrorCode, detail: string = ERROR_CODES[code]): void {
    this.#refusal ??= detail;
  }

  /**
   * The properties to send in SUBACK. `jangada-applied` tells the client that its history request was
   * understood.
   */
  get details(): SubackDetails {
    return {
      reasonString: this.#refusal ?? (this.#hasRepeated ? REPEATED : undefined),
      userProperty: ["jangada-applied", this.#hasNew ? this.#given.join(", ") : "none"],
    };
  }
}

/**
 * For a SUBSCRIBE that asks for past messages, changes Retain Handling from "always send" to "send only if
 * the subscription is new". Past messages are sent only for a new subscription, because client libraries
 * repeat their SUBSCRIBE after each reconnect. This makes retained messages follow the same rule.
 */
export function withRetainedOnce(asked: SubscriptionOptions | null): SubscriptionOptions | null {
  return asked?.retainHandling === 0 && !isSysFilter(asked) ? { ...asked, retainHandling: 1 } : asked;
}

function lastOf(text: string | undefined): number {
  if (text === undefined) return Number.POSITIVE_INFINITY;
  if (/^\d+$/.test(text) && Number(text) <= limits.lastMax) return Number(text);
  throw invalid(`${named("last")} is a whole number from 0 to ${limits.lastMax}; jangada-since has no limit`);
}
