/**
 * Validates a client's request for a presence: a retained message that lasts as long as its connection. The
 * topic, info text and grace period follow the same rules in every protocol.
 */

import { readDuration } from "../../common/units.ts";
import { invalid, JangadaError } from "../base/errors.ts";
import { limits } from "../base/limits/limits.ts";
import { isTopicName, utf8Bytes } from "../base/topic-names/topic-name.ts";
import type { PresenceRequest } from "../services/presences.ts";
import { refuseAmbiguous } from "./duration-rules.ts";

/**
 * The unparsed options with which a client asks for a presence, a retained message that lasts as long as its
 * connection. `presence` is that message's topic.
 */
export type PresenceTexts = Readonly<Record<"presence" | "info" | "grace", string | undefined>>;

/**
 * Parses the presence options, or returns `null` if none are given. Throws `invalid_topic` or
 * `invalid_request`. `named` returns an option's name in the client's protocol, for error messages.
 */
export function presenceOf(
  { presence: topic, info, grace }: PresenceTexts,
  named: (name: keyof PresenceTexts) => string,
): PresenceRequest | null {
  if (topic === undefined) {
    if (info === undefined && grace === undefined) return null;
    throw invalid(
      `${named(info === undefined ? "grace" : "info")} needs ${named("presence")}, the topic to hold`,
    );
  }
  if (!isTopicName(topic) || topic.startsWith("$")) {
    const rule =
      "one topic of 1 to 1024 bytes, without '+', '#' or control characters, not beginning with '$'";
    throw new JangadaError("invalid_topic", `${named("presence")} is ${rule}`);
  }
  if (info !== undefined && (!info.isWellFormed() || utf8Bytes(info) > limits.presenceInfoBytesMax))
    throw invalid(`${named("info")} is text of at most ${limits.presenceInfoBytesMax} bytes`);
  const graceMs =
    grace === undefined
      ? limits.presenceGraceMs
      : readDuration(
          grace,
          { plain: "s", mostMs: limits.presenceGraceMsMax },
          refuseAmbiguous(named("grace")),
        );
  if (graceMs === undefined) {
    const most = limits.presenceGraceMsMax / 1_000;
    throw invalid(
      `${named("grace")} is a number of seconds from 0 to ${most}, or a time with a unit, such as 2m`,
    );
  }
  return { topic, info: info ?? null, graceMs };
}
