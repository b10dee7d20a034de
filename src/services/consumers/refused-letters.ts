/**
 * Presents the dead letters of refused publishes like those of a consumer. They have no jobs, because a redrive
 * publishes the message at once.
 */
import { quoted } from "../../../common/format.ts";
import { DEAD_TOPIC_OF_SCHEMAS, isTopicName } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { RedriveRefusedCommand } from "../../state-machine/command.ts";
import { originalOf } from "../../state-machine/dead-letters/letter-format.ts";
import type { LetterPlace } from "../../state-machine/dead-letters/steering.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { asRedriven, refusedMessageOf } from "../../state-machine/refusals/refused-letter.ts";
import type { JobQueue } from "../queues/job-queue.ts";
import { quotedTopic } from "../queues/obstacles.ts";
import type { ConsumerPort } from "./consumers.ts";

export interface RefusedParts {
  readonly broker: Pick<NodeBroker, "state" | "schemaFaultOf">;
  readonly consumers: Pick<ConsumerPort, "byName">;
  readonly autoCreate: boolean;
}

const NO_PLACE: LetterPlace = { after: 0, position: 0, topicId: 0 };

export function queueOfRefusals(parts: RefusedParts): JobQueue {
  const { letters } = parts.broker.state.refusals;
  return {
    command: "consumer",
    deadTopic: DEAD_TOPIC_OF_SCHEMAS,
    counts: null,
    lettersAfter: letters.floor,
    isDead: (position) => letters.isDead(position),
    awaitsRedrive: () => false,
    failing: () => [],
    job: () => undefined,
    jobAt: () => undefined,
    openAt: () => undefined,
    isWaiting: () => false,
    obstacleTo: (original, _, nowMs) => obstacleTo(parts, original, nowMs),
    steer(action, target) {
      if (typeof target !== "object") return { kind: "discard-refused", place: null, copy: null };
      const { place, letter } = target;
      if (action === "discard") return { kind: "discard-refused", place, copy: null };
      const { calendar } = parts.broker.state;
      const { message: original, id } = originalOf(letter, calendar);
      const command = redriveOf(parts, original, place);
      const message = asRedriven(
        command.message,
        Number.parseInt(id, 10),
        calendar.dateOf(original.timestampMs),
      );
      return { ...command, message };
    },
  };
}

function redriveOf(
  { autoCreate }: RefusedParts,
  original: StoredMessage,
  place: LetterPlace,
): RedriveRefusedCommand {
  const { topic, publisher } = original;
  const { message } = refusedMessageOf(original);
  return { kind: "redrive-refused", place, topic: topic.name, message, publisher, autoCreate };
}

function obstacleTo(parts: RefusedParts, original: StoredMessage, nowMs: number): string | null {
  const { broker, consumers } = parts;
  const { topic, publisher, expiresAtMs } = original;
  if (expiresAtMs !== 0 && expiresAtMs <= nowMs) return "it has expired, or was erased";
  if (!isTopicName(topic.name)) return `${quotedTopic(original)} is not a valid topic name`;
  const { obstacle } = refusedMessageOf(original);
  if (obstacle !== null) return obstacle;
  if (publisher?.kind === "bridge" && consumers.byName(publisher.name)?.mayWrite(topic.name) !== true)
    return `the bridge ${publisher.name} is gone, or may not write ${quotedTopic(original)}`;
  const user = broker.state.forbiddenUser(publisher, topic.name);
  if (user !== null)
    return `its publisher ${quoted(user)} may not write ${quotedTopic(original)} now, or is no stored user and has no session`;
  return broker.schemaFaultOf(redriveOf(parts, original, NO_PLACE));
}
