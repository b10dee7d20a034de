/** Parses a SUBSCRIBE's request for the publishers of messages, given in the user property `jangada-publisher`. */

import type { Permissions } from "../../base/access/permissions.ts";
import { ERROR_CODES, type ErrorCode, invalid, JangadaError } from "../../base/errors.ts";
import { switchOf } from "../../config/kinds.ts";
import type { SubscriptionOptions } from "../../state-machine/command.ts";
import type { SubackDetails } from "./packets/subscribe.ts";
import { named, ownProperties } from "./user-properties.ts";

const NOT_PERMITTED: Failure = {
  code: "not_authorized",
  message:
    "jangada-publisher needs the permission publisher for all topics of the filter that the client may read",
};

type Failure = Pick<JangadaError, "code" | "message">;

export class SubscribePublisherRequest {
  /** An error that causes every filter in the SUBSCRIBE to be rejected. */
  readonly #failure: Failure | null;
  #refusal: string | undefined;
  #isApplied = false;

  private constructor(failure: Failure | null) {
    this.#failure = failure;
  }

  /** Parses a SUBSCRIBE's user properties. Returns `null` unless they ask for publishers. */
  static in(userProperties: Uint8Array | undefined): SubscribePublisherRequest | null {
    if (userProperties === undefined) return null;
    try {
      const isOn = switchOf(ownProperties(userProperties)("publisher") ?? false);
      if (typeof isOn !== "boolean") throw invalid(`${named("publisher")} is either true or false`);
      return isOn ? new SubscribePublisherRequest(null) : null;
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      return new SubscribePublisherRequest(error);
    }
  }

  failureFor({ filter }: SubscriptionOptions, permissions: Permissions): Failure | null {
    return this.#failure ?? (permissions.withoutPublisher(filter) === undefined ? null : NOT_PERMITTED);
  }

  granted(): void {
    this.#isApplied = true;
  }

  /** Records why a filter was rejected. A SUBACK has one Reason String, so only the first is kept. */
  refused(code: ErrorCode, detail: string = ERROR_CODES[code]): void {
    this.#refusal ??= detail;
  }

  /**
   * Adds this request's outcome to the SUBACK properties of the packet's other requests, if it has any.
   */
  addTo({ reasonString, userProperty }: SubackDetails = {}): SubackDetails {
    const applied = [userProperty?.[1] ?? "none", this.#isApplied ? "publisher" : "none"];
    return {
      reasonString: this.#refusal ?? reasonString,
      userProperty: ["jangada-applied", applied.filter((name) => name !== "none").join(", ") || "none"],
    };
  }
}
