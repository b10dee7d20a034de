/** Resolves the topic names and topic aliases of one client's PUBLISH packets. */
import { limits } from "../../base/limits/limits.ts";
import { printableName } from "../../base/topic-names/invalid-names.ts";
import { isReplyTopic } from "../../base/topic-names/topic-name.ts";
import type { ServerContext } from "./context.ts";
import { type DelayedTopic, delayedTopicOf } from "./delayed-topic.ts";
import type { MessageFault, PublishPacket } from "./packets/publish.ts";
import { PacketRefused } from "./packets/refusal.ts";
import { clientWarningLogger } from "./refusal-notices.ts";

/** The parsed topic name of a PUBLISH: an ordinary or reply topic, a `$delayed` topic, or a rejected name with the reason. */
export type Target = string | DelayedTopic | (MessageFault & { readonly topic: string });

type TargetingClient = Parameters<typeof clientWarningLogger>[0] & { readonly context: ServerContext };

export class PublishTargets {
  readonly #client: TargetingClient;
  #lastTopic = "";
  /** The topic aliases that the client has defined. The map is created on first use. */
  #aliases: Map<number, Target> | null = null;

  constructor(client: TargetingClient) {
    this.#client = client;
  }

  /**
   * Resolves the topic name or topic alias of a PUBLISH. A packet that has both defines the alias (MQTT 5.0,
   * 3.3.2.3.4).
   */
  of({ topicAlias: alias, topicStart, topicEnd }: PublishPacket, bytes: Buffer): Target {
    const { topics } = this.#client.context;
    if (alias === 0) {
      const topic = topics.read(bytes, topicStart, topicEnd, this.#lastTopic);
      this.#lastTopic = topic ?? "";
      return topic ?? specialTargetOf(bytes.toString("utf8", topicStart, topicEnd), this.#client);
    }
    this.#aliases ??= new Map();
    const isNamed = topicStart !== topicEnd;
    const topic = isNamed
      ? (topics.read(bytes, topicStart, topicEnd) ??
        specialTargetOf(bytes.toString("utf8", topicStart, topicEnd), this.#client))
      : this.#aliases.get(alias);
    // Reject an alias above the server's Topic Alias Maximum (MQTT-3.3.2-9).
    if (alias > limits.topicAliasesMax)
      throw new PacketRefused("topic_alias_invalid", `topic alias ${alias}`);
    if (topic === undefined)
      throw new PacketRefused("protocol_violation", `topic alias ${alias} is not defined`);
    if (isNamed) this.#aliases.set(alias, topic);
    return topic;
  }
}

/**
 * Parses a PUBLISH topic name that is not an ordinary topic. Accepts `$reply/...`, for the response to a
 * request, and `$delayed/...`, for a message to publish later. Returns an error for anything else.
 */
function specialTargetOf(name: string, client: TargetingClient): Target {
  if (isReplyTopic(name)) return name;
  const target = delayedTopicOf(name, clientWarningLogger(client));
  return "code" in target ? { ...target, topic: printableName(name) } : target;
}
