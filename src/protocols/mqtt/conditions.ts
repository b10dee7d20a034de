/**
 * Parses the MQTT 5 user properties with which a client makes a retained publish conditional
 * (compare-and-swap), or requests the versions of retained messages.
 */

import { invalid, JangadaError } from "../../base/errors.ts";
import type { VersionCondition } from "../../state-machine/command.ts";
import { buildMessageProperties, readMessageProperties } from "../../state-machine/message-properties.ts";
import { EMPTY_LOCK, isGuardName, ownNameOf, parseVersionCondition } from "../version-rules.ts";
import type { ConnectPacket } from "./packets/connect.ts";
import type { MessageFault, PublishPacket } from "./packets/publish.ts";
import { PacketRefused } from "./packets/refusal.ts";
import { named, ownProperties } from "./user-properties.ts";

/**
 * A quick test of whether a message's undecoded properties may contain a compare-and-swap condition, such as
 * `jangada-if-match`. If there is no match, decoding is skipped. The properties `jangada-event` and
 * `jangada-end` are not conditions, so they do not match.
 */
const SUSPECT = /jangada(?!-event|-end)/i;
const NAMES = ["if-match", "if-none-match"];

export const NOT_CONDITIONAL: MessageFault = {
  code: "invalid_request",
  detail:
    "jangada-if-match and jangada-if-none-match need the retain flag, and work neither with $delayed nor in a will",
};

export interface Conditional {
  readonly conditions: readonly VersionCondition[];
  /**
   * The message's encoded properties with the conditions removed. A bridge would otherwise forward the
   * conditions, and they would fail on the remote broker.
   */
  readonly properties: Uint8Array;
}

/** The fields of a PUBLISH packet or will message that are needed to parse its conditions. */
type Sent = Pick<PublishPacket, "properties" | "retain" | "expirySeconds"> & { readonly payload: Uint8Array };

/**
 * Parses the `jangada-if-match` and `jangada-if-none-match` conditions of a message. Returns `null` if it has
 * none, and a `MessageFault` if they are invalid.
 */
export function conditionalIn(
  { properties, retain, payload, expirySeconds }: Sent,
  topic: string,
): Conditional | MessageFault | null {
  if (properties.length === 0) return null;
  const bytes = Buffer.from(properties.buffer, properties.byteOffset, properties.length);
  if (!SUSPECT.test(bytes.toString("latin1"))) return null;
  try {
    const textOf = ownProperties(properties);
    const conditions = NAMES.flatMap((name) => {
      const text = textOf(name);
      return text === undefined
        ? []
        : parseVersionCondition(topic, text, named(name), name === "if-none-match");
    });
    const values = readMessageProperties(properties);
    const userProperties = values.userProperties.filter(
      ([key]) => !NAMES.some((name) => key === `jangada-${name}`),
    );
    for (const [key] of userProperties) assertNoUnknownCondition(key, conditions.length > 0);
    if (conditions.length === 0) return null;
    if (!retain) return NOT_CONDITIONAL;
    if (payload.length === 0 && expirySeconds !== null)
      return { code: "invalid_request", detail: EMPTY_LOCK };
    return { conditions, properties: buildMessageProperties({ ...values, userProperties }) };
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { code: error.code, detail: error.message };
  }
}

/**
 * Throws `invalid_request` if the user property `key` looks like a misnamed publish condition, such as
 * `jangada-if-version`. In a conditional publish, a misnamed expiry such as `jangada-ttl` throws too.
 * Otherwise the message would be published without the safeguard that the client intended.
 */
function assertNoUnknownCondition(key: string, isConditional: boolean): void {
  const name = ownNameOf(key) ?? "";
  const refuse = (remedy: string): never => {
    const cause = `the user property ${JSON.stringify(key.slice(0, 40))} is unknown, so nothing was published`;
    throw invalid(`${cause}: ${remedy}`);
  };
  if (isGuardName(name)) refuse("the conditions of a publish are jangada-if-match and jangada-if-none-match");
  if (isConditional && /^(?:expires|expiry|ttl)$/i.test(name))
    refuse("a lock ends with its Message Expiry Interval");
}

/**
 * Throws `PacketRefused` if the will message has a condition, which is not supported. If the condition were
 * ignored, the will could clear a lock that another client has acquired since.
 */
export function assertUnconditionalWill({ will }: ConnectPacket): void {
  if (will !== null && conditionalIn(will, will.topic) !== null)
    throw new PacketRefused(NOT_CONDITIONAL.code, NOT_CONDITIONAL.detail);
}

export function wantsVersions({ userProperties }: ConnectPacket): boolean {
  if (userProperties === undefined) return false;
  return readMessageProperties(userProperties).userProperties.some(
    ([name, value]) => name === "jangada-versions" && value === "true",
  );
}
