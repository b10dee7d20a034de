/** The user properties by which a client of MQTT 5 makes a retained publish conditional, and asks for versions. */
import type { VersionCondition } from "../../commands/command.js";
import { buildMessageProperties, readMessageProperties } from "../../commands/message-properties.js";
import { JangadaError } from "../../errors.js";
import { conditionOf } from "../version-rules.js";
import type { ConnectPacket } from "./packets/connect.js";
import type { MessageFault, PublishPacket } from "./packets/publish.js";
import { PacketRefused } from "./packets/refusal.js";
import { named, ownProperties } from "./user-properties.js";

const PREFIX = Buffer.from("jangada-if-");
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

/** `null` for a plain publish. */
export function conditionalIn(
  { properties, retain }: Pick<PublishPacket, "properties" | "retain">,
  topic: string,
): Conditional | MessageFault | null {
  if (properties.length < PREFIX.length) return null;
  if (!Buffer.from(properties.buffer, properties.byteOffset, properties.length).includes(PREFIX)) return null;
  try {
    const textOf = ownProperties(properties);
    const conditions = NAMES.flatMap((name) => {
      const text = textOf(name);
      return text === undefined ? [] : conditionOf(topic, text, named(name), name === "if-none-match");
    });
    if (conditions.length === 0) return null;
    if (!retain) return NOT_CONDITIONAL;
    const values = readMessageProperties(properties);
    const userProperties = values.userProperties.filter(
      ([key]) => !NAMES.some((name) => key === `jangada-${name}`),
    );
    return { conditions, properties: buildMessageProperties({ ...values, userProperties }) };
  } catch (error) {
    if (!(error instanceof JangadaError)) throw error;
    return { code: error.code, detail: error.message };
  }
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
