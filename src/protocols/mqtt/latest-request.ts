/** Parses a SUBSCRIBE's request for latest-value delivery, given in the user property `jangada-latest`. */

import { ERROR_CODES, type ErrorCode, invalid, JangadaError } from "../../base/errors.ts";
import type { SubscriptionOptions } from "../../state-machine/command.ts";
import { latestMsOf } from "../latest-rules.ts";
import type { SubackDetails } from "./packets/subscribe.ts";
import type { SubscribingClient } from "./subscriptions.ts";
import { isSysFilter } from "./sys/sys-board.ts";
import { named, ownProperties } from "./user-properties.ts";

/** The maximum number of different intervals on one connection. Each has its own timer and cursor. */
const INTERVALS_MAX = 8;

const CONFLICTS = {
  history: "jangada-latest cannot replay history: leave out jangada-last and jangada-since",
  persistent: "jangada-latest is not for a persistent session: connect with a Session Expiry Interval of 0",
  shared: "jangada-latest is not for a shared subscription: use the filter without $share/NAME/",
  qos: "jangada-latest skips messages, which QoS 1 and 2 do not allow: subscribe with QoS 0",
  sys: "jangada-latest is not for $SYS topics, which have their own interval: subscribe to them without it",
  intervals: `a connection can have ${INTERVALS_MAX} different values of jangada-latest: use one of those`,
} as const;

type Failure = Pick<JangadaError, "code" | "message">;

export class SubscribeLatestRequest {
  intervalMs = 0;
  readonly #client: SubscribingClient;
  /** An error that causes every filter in the SUBSCRIBE to be rejected. */
  #failure: Failure | null = null;
  #refusal: string | undefined;
  #isApplied = false;

  private constructor(client: SubscribingClient) {
    this.#client = client;
  }

  /** Parses a SUBSCRIBE's user properties. Returns `null` if `jangada-latest` is not among them. */
  static in(
    userProperties: Uint8Array | undefined,
    client: SubscribingClient,
  ): SubscribeLatestRequest | null {
    if (userProperties === undefined) return null;
    const request = new SubscribeLatestRequest(client);
    try {
      const textOf = ownProperties(userProperties);
      const text = textOf("latest");
      if (text === undefined) return null;
      request.intervalMs = latestMsOf(text, named("latest"));
      if ((textOf("last") ?? textOf("since")) !== undefined) throw invalid(CONFLICTS.history);
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      request.#failure = error;
    }
    return request;
  }

  failureFor(options: SubscriptionOptions): Failure | null {
    const conflict = this.#conflictOf(options);
    return this.#failure ?? (conflict && { code: "invalid_request", message: CONFLICTS[conflict] });
  }

  granted(): void {
    this.#isApplied = true;
  }

  /** Records why a filter was rejected. A SUBACK has one Reason String, so only the first is kept. */
  refused(code: ErrorCode, detail: string = ERROR_CODES[code]): void {
    this.#refusal ??= detail;
  }

  /** The properties to send in SUBACK. */
  get details(): SubackDetails {
    return {
      reasonString: this.#refusal,
      userProperty: ["jangada-applied", this.#isApplied ? "latest" : "none"],
    };
  }

  #conflictOf(options: SubscriptionOptions): keyof typeof CONFLICTS | null {
    const { session, subscriptions } = this.#client;
    if (session.isPersistent) return "persistent";
    if (options.share !== "") return "shared";
    if (options.qos > 0) return "qos";
    if (isSysFilter(options)) return "sys";
    return subscriptions.intervalsWith(this.intervalMs) > INTERVALS_MAX ? "intervals" : null;
  }
}
