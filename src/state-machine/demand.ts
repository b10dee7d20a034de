/** What a command would take of the counted limits that all users share, for the node that submits it. Memory is in growth.ts. */
import type { Command, DelayCommand, OpenSessionCommand, PublishCommand } from "../commands/command.js";
import { firstAnswerTo } from "./commands/delay-commands.js";
import { lastRetained } from "./commands/publish.js";
import { bodyBytes } from "./effects.js";
import { addedSubscriptions, JITTER_BYTES } from "./growth.js";
import { willBytesOf } from "./sessions/sessions.js";
import type { State } from "./state.js";

/** Each is also a sum of a `Holding`. */
export type Pool =
  | "topics"
  | "retained"
  | "retainedBytes"
  | "delayed"
  | "delayedBytes"
  | "sessions"
  | "subscriptions"
  | "willBytes";

export interface Demand {
  readonly pool: Pool;
  /** 0 or less for a replacement that is no larger. */
  readonly more: number;
  /** By all users. */
  readonly used: number;
  readonly max: number;
  /** See `WORK_SHARE`. */
  readonly isWork?: boolean;
  /** The new topic, which several commands in flight make only once. */
  readonly topic?: string;
}

export function demandsOf(state: State, command: Command): readonly Demand[] {
  switch (command.kind) {
    case "publish":
      return [...ofTopic(state, command.topic, command.autoCreate), ...ofRetained(state, command)];
    case "delay":
      return firstAnswerTo(state, command) === undefined ? ofDelay(state, command) : [];
    case "receive":
    case "hold-presence":
      return ofTopic(state, command.topic, command.autoCreate);
    case "create-topic":
      return ofTopic(state, command.topic, true);
    case "open-session":
      return ofOpen(state, command);
    case "subscribe": {
      const [used, max] = [state.sessions.subscriptions, state.subscriptionsMax];
      // Telling new filters from repeated ones takes a look at the whole session, and matters only near the limit.
      const added = used > max / 2 ? addedSubscriptions(state, command) : command.subscriptions;
      return [{ pool: "subscriptions", more: added.length, used, max }];
    }
    default:
      return [];
  }
}

function ofTopic({ topics, topicsMax: max }: State, topic: string, isMade: boolean): Demand[] {
  if (!isMade || !topics.isNew(topic)) return [];
  return [{ pool: "topics", more: 1, used: topics.size + topics.expectedCount, max, topic }];
}

function ofRetained({ retained, topics, timeMs }: State, { topic, messages }: PublishCommand): Demand[] {
  const message = lastRetained(messages);
  // Expired messages give their room back only with the next entry, so they must not keep this one out.
  if (message === undefined || message.payload.byteLength === 0 || retained.mayHaveExpired(timeMs)) return [];
  const presentBytes = retained.bytesOf(topics.byName(topic)?.id ?? 0);
  const { ceiling } = retained;
  return [
    { pool: "retained", more: Number(presentBytes === 0), used: retained.count, max: ceiling.messages },
    {
      pool: "retainedBytes",
      more: bodyBytes(message) - presentBytes,
      isWork: presentBytes > 0 && bodyBytes(message) - presentBytes <= JITTER_BYTES,
      used: retained.bytes,
      max: ceiling.bytes,
    },
  ];
}

function ofDelay(state: State, { topic, key, messages, autoCreate }: DelayCommand): Demand[] {
  const { delays } = state;
  const { messagesMax, bytesMax } = delays.quota;
  const replaced = delays.find(topic, key);
  const count = messages.length - (replaced?.count ?? 0);
  // The stored body also has the login, so a renewal may be a little longer without counting as growth.
  const bytes = messages.reduce((sum, one) => sum + bodyBytes(one), 0) - (replaced?.bodyBytes ?? 0);
  return [
    ...ofTopic(state, topic, autoCreate),
    { pool: "delayed", more: count, used: delays.messages, max: messagesMax },
    {
      pool: "delayedBytes",
      more: bytes,
      isWork: replaced !== undefined && bytes <= JITTER_BYTES,
      used: delays.bytes,
      max: bytesMax,
    },
  ];
}

function ofOpen(state: State, { clientId, will }: OpenSessionCommand): Demand[] {
  const { sessions, sessionsMax, willBytesMax } = state;
  const known = sessions.byClientId(clientId);
  const bytes = willBytesOf(will) - willBytesOf(known?.will ?? null);
  const demands: Demand[] = [
    ...(will === null ? [] : ofTopic(state, will.topic, true)),
    { pool: "sessions", more: Number(known === undefined), used: sessions.size, max: sessionsMax },
    { pool: "willBytes", more: bytes, used: sessions.willBytes, max: willBytesMax },
  ];
  // A device that returns with its will must reach its backlog.
  return known?.isKept ? demands.map((demand) => ({ ...demand, isWork: true })) : demands;
}
