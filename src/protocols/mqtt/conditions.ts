/** The user properties by which a client of MQTT 5 makes a retained publish conditional, and asks for versions. */

import { invalid, JangadaError } from "../../base/errors.js";
import type { VersionCondition } from "../../state-machine/command.js";
import { buildMessageProperties, readMessageProperties } from "../../state-machine/message-properties.js";
import { conditionOf, EMPTY_LOCK, isGuardName, ownNameOf } from "../version-rules.js";
import type { ConnectPacket } from "./packets/connect.js";
import type { MessageFault, PublishPacket } from "./packets/publish.js";
import { PacketRefused } from "./packets/refusal.js";
import { named, ownProperties } from "./user-properties.js";

/** Saves decoding the properties of most messages, those with the marks of an event among them. */
const SUSPECT = /jangada(?!-event|-end)/i;
const NAMES = ["if-match", "if-none-match"];

export const NOT_CONDITIONAL: MessageFault = {
  code: "invalid_request",
  detail:
    "jangada-if-match and jangada-if-none-match need the retain flag, and work neither with $delayed nor in a will",
};

export interface Conditional {
  readonly conditions: readonly VersionCondition[];
  /** Without the conditions, which would otherwise cross a bridge and fail at the other end. */
  readonly properties: Uint8Array;
}

/** A PUBLISH or a will. */
type Sent = Pick<PublishPacket, "properties" | "retain" | "expirySeconds"> & { readonly payload: Uint8Array };

/** `null` for a plain publish. */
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
      return text === undefined ? [] : conditionOf(topic, text, named(name), name === "if-none-match");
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

/** Throws `invalid_request` for a user property that is meant to guard the publish, and would only be passed on. */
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

/** Throws `PacketRefused`. A will that ignored its condition would clear the lock of a later holder. */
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
