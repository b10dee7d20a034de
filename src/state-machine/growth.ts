/** The memory that a command would add to the state as it is now, for the node that submits it. See footprint.ts. */
import { addsRule } from "../access/check.js";
import type {
  Command,
  DelayCommand,
  HoldPresenceCommand,
  OpenSessionCommand,
  PublishCommand,
  SubscribeCommand,
  SubscriptionOptions,
  Will,
} from "../commands/command.js";
import { publishOf } from "./commands/consumer-commands.js";
import { firstAnswerTo } from "./commands/delay-commands.js";
import { lastRetained } from "./commands/publish.js";
import { keyOf } from "./commands/subscription-commands.js";
import { bodyBytes } from "./effects.js";
import {
  COSTS,
  consumerCost,
  delayCost,
  delayedTopicCost,
  INLINE_BYTES_MAX,
  keyCost,
  newTopicCost,
  passCost,
  sessionCost,
  subscriptionsCost,
  textCost,
  willCost,
} from "./footprint.js";
import type { State } from "./state.js";

export interface Growth {
  /**
   * "lasting" stays until it is deleted. "passing" comes and goes with ordinary work: idempotency keys, the messages of shares. "session" comes with a
   * connection: a session that is not kept, or a will.
   */
  readonly kind: "lasting" | "passing" | "session";
  readonly bytes: number;
  /** It is small, and goes when the connection ends. */
  readonly leavesNothing?: boolean;
}

/** A device's state varies in length, so a replacement may be this much longer and still pass. A first retained message costs more. */
export const JITTER_BYTES = 128;
/** Each repeated SUBSCRIBE may begin a pass over retained messages. They pile up only for a client that acknowledges nothing. */
const FEW_PASSES_BYTES = 16 * 1024;

/** `null` for a command that adds nothing. Every publish asks, and the usual one costs a look-up. */
export function growthOf(state: State, command: Command): Growth | null {
  switch (command.kind) {
    case "publish":
      return ofPublish(state, command);
    case "receive":
      return ofPublish(state, publishOf(command));
    case "delay":
      return ofDelay(state, command);
    case "create-topic":
      return state.topics.byName(command.topic) === undefined
        ? growth("lasting", newTopicCost(command.topic))
        : null;
    case "open-session":
      return ofOpen(state, command);
    case "subscribe":
      return ofSubscribe(state, command);
    case "hold-presence":
      return ofHold(state, command);
    case "put-consumer":
      return command.revision === 0 ? growth("lasting", consumerCost(command)) : null;
    case "change-access":
      // An operator may need a user or a grant in order to delete.
      return growth("passing", COSTS.accessRule * command.changes.filter(addsRule).length);
    default:
      return null;
  }
}

function growth(kind: Growth["kind"], bytes: number): Growth | null {
  return bytes > 0 ? { kind, bytes } : null;
}

function ofPublish(state: State, command: PublishCommand): Growth | null {
  const { topic: name, messages, idempotency } = command;
  const topic = state.topics.byName(name);
  if (topic === undefined && !command.autoCreate) return null;
  let passing =
    topic === undefined ? 0 : COSTS.sharedHeld * messages.length * state.shares.countFor(topic.ref);
  if (idempotency !== null) {
    if (topic !== undefined && state.idempotency.find(topic.id, idempotency.key, state.timeMs)) return null;
    if (!state.idempotency.isFull) passing += keyCost(idempotency);
  }
  const retained = lastRetained(messages);
  let lasting = topic === undefined ? newTopicCost(name) : 0;
  const retainedBytes = retained === undefined ? 0 : state.retained.growthBy(topic?.id, name, retained);
  if (retainedBytes > JITTER_BYTES) lasting += retainedBytes;
  else passing += retainedBytes;
  return growth(lasting > 0 ? "lasting" : "passing", lasting + passing);
}

/** A renewal of about the same size passes on a full node, or the alarm that it holds back would go off. */
function ofDelay(state: State, command: DelayCommand): Growth | null {
  if (firstAnswerTo(state, command) !== undefined) return null;
  const { topic, key, messages, idempotency } = command;
  const { delays } = state;
  const stored = messages.reduce((bytes, one) => bytes + bodyBytes(one) + one.contentType.length, 0);
  const replaced = delays.find(topic, key);
  let bytes = delayCost(command, stored, lastRetained(messages) !== undefined) - (replaced?.memoryBytes ?? 0);
  // A large body counts twice; see `chargedBytesOf`.
  if (bytes > JITTER_BYTES && stored > INLINE_BYTES_MAX)
    bytes += Math.max(0, stored - (replaced?.bodyBytes ?? 0));
  if (!delays.hasTopic(topic)) bytes += delayedTopicCost(topic);
  const passing = idempotency === null || state.idempotency.isFull ? 0 : keyCost(idempotency);
  return growth(bytes > JITTER_BYTES ? "lasting" : "passing", bytes + passing);
}

function ofHold({ presences, topics }: State, { topic, info }: HoldPresenceCommand): Growth | null {
  if (presences.byTopic(topic) !== undefined) return growth("session", COSTS.holder);
  // As a retained will: the topic outlasts the connection.
  const bytes =
    COSTS.holder + COSTS.presence + COSTS.retained + COSTS.leaf + COSTS.branch + textCost(info ?? "");
  return topics.byName(topic) === undefined
    ? growth("lasting", bytes + newTopicCost(topic))
    : growth("session", bytes);
}

function ofOpen(state: State, { clientId, expirySeconds, will }: OpenSessionCommand): Growth | null {
  const known = state.sessions.byClientId(clientId);
  const bytes = (known === undefined ? sessionCost(clientId) : 0) + willCost(will);
  const isNewlyKept = expirySeconds > 0 && known?.isKept !== true;
  if (isNewlyKept) return { kind: "lasting", bytes };
  if (will === null || isHarmless(state, will))
    return bytes === 0 ? null : { kind: "session", bytes, leavesNothing: true };
  // A client that came and went with ever new wills would otherwise fill the allowance for connections with topics.
  const leavesTopic = !known?.isKept && state.topics.byName(will.topic) === undefined;
  return growth(leavesTopic ? "lasting" : "session", bytes - willCost(known?.will ?? null));
}

/** A short will for a topic that exists, which at most replaces its retained message. */
function isHarmless({ topics, retained, timeMs }: State, will: Will): boolean {
  const topic = topics.byName(will.topic);
  if (topic === undefined || bodyBytes(will) > JITTER_BYTES) return false;
  return !will.retain || retained.has(topic.id, timeMs);
}

/** Many clients repeat their filters at each connection, which adds nothing. */
export function addedSubscriptions(state: State, command: SubscribeCommand): readonly SubscriptionOptions[] {
  const present = state.sessions.byNumber(command.session)?.subscriptions ?? [];
  const standing = new Set(present.filter((it) => it.stands).map((it) => keyOf(it.filter, it.share)));
  return command.subscriptions.filter(({ filter, share }) => !standing.has(keyOf(filter, share)));
}

function ofSubscribe(state: State, command: SubscribeCommand): Growth | null {
  const session = state.sessions.byNumber(command.session);
  if (session === undefined) return null;
  const added = addedSubscriptions(state, command);
  if (added.length === 0) {
    const bytes = passCost(command);
    return session.passes.length * bytes < FEW_PASSES_BYTES ? null : growth("session", bytes);
  }
  const shares = added.filter(({ filter, share }) => share !== "" && !state.shares.has(share, filter));
  return growth(
    session.isKept ? "lasting" : "session",
    subscriptionsCost(added) + COSTS.share * shares.length,
  );
}
