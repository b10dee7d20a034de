/**
 * Defines how a feature reacts to the commands of other features, which therefore need not know it. A feature
 * declares its hooks in its `Feature`, and the code that applies a command calls them through `State.hooks`.
 *
 * `State` is a type parameter here, because state.ts imports this file.
 */

import type { Identity } from "../base/access/model.ts";
import type { EffectList } from "./effects.ts";
import type { BacklogCursor } from "./holdings.ts";
import type { StoredMessage } from "./message.ts";
import type { PublishCommand } from "./topics/commands.ts";
import type { MutableTopic } from "./topics/topics.ts";

/**
 * A feature's reaction to messages. All members are required, so that a feature cannot react without saying
 * whether `--durability acked` may lose that reaction in a power cut. See replica/durability/deferrable.ts.
 */
export interface MessageHooks<State> {
  /** Runs for each message that is appended, unless the feature is unused (see active-features.ts). */
  readonly appended: (
    state: State,
    message: StoredMessage,
    effects: EffectList,
    topic: MutableTopic,
    isWill: boolean,
  ) => void;
  /**
   * Returns whether a publish at QoS 0 must be on disk before it is applied, because `appended` could do more
   * with it than deliver it at QoS 0. It must change no replicated state. If in doubt, return true.
   */
  readonly needsSync: (state: State, publish: Pick<PublishCommand, "topic" | "messages">) => boolean;
  /** Returns whether a publish that needs no sync could start a timer, which the next log entry may fire. */
  readonly mayStartTimer: (state: State) => boolean;
}

/** The hooks for all other events. A feature declares those that it needs. */
export interface Hooks<State> {
  /** Runs when a topic name comes into use (`sign` is 1) or goes out of use (-1). See `Topics.expect`. */
  readonly topicNamed: (state: State, name: string, user: string, sign: 1 | -1) => void;
  /** Returns the bytes of memory that `topicNamed` would reserve for a new name. */
  readonly costOfName: (state: State, name: string) => number;
  /** Returns true if a publish may create this topic, although its name is reserved. */
  readonly allowsTopic: (state: State, name: string) => boolean;
  /** Returns true if a client may publish to this topic without a grant. */
  readonly allowsPublish: (identity: Identity, topic: string) => boolean;
  /** Returns true if a retained publish to this topic discards all its earlier messages. */
  readonly replacesTopic: (state: State, name: string) => boolean;
  /** Returns true to prevent the automatic removal of an empty topic. */
  readonly keepsTopic: (state: State, name: string) => boolean;
  /** Yields the messages of any QoS that the feature has yet to deliver, which protect their topics from eviction. */
  readonly backlogs: (state: State) => Iterable<BacklogCursor>;
  /** Runs when a client deletes a topic. Returns false if the feature will delete the topic later instead. */
  readonly prepareDeletion: (state: State, name: string) => boolean;
  /**
   * Runs just before a topic leaves `State.topics`. `isDeleted` is true for an explicit deletion, and false
   * for an automatic removal.
   */
  readonly topicRemoving: (state: State, topic: MutableTopic, isDeleted: boolean) => void;
  /** Runs when an explicit deletion is complete, and may remove further topics. */
  readonly topicDeleted: (state: State, name: string, effects: EffectList) => void;
  /** Returns the user behind a publisher id above `SESSION_PUBLISHERS_MAX`, if the id is the feature's. */
  readonly userOfPublisher: (state: State, sessionNumber: number) => string | undefined;
  /** Runs after a node has lost all its connections, because it restarted or was declared dead. */
  readonly connectionsLost: (state: State) => void;
  /** Returns true if the feature holds requests of a node's clients. The node is told when they are void. */
  readonly holdsRequestsOf: (state: State, node: string) => boolean;
  /** Returns true if the client may be working on a job, and so may reply to it without a grant. */
  readonly mayHoldJob: (state: State, identity: Identity) => boolean;
  /** Runs after the access rules have changed. `removed` holds the users that the change deleted. */
  readonly accessChanged: (state: State, removed: ReadonlySet<string>, effects: EffectList) => void;
  /**
   * Runs when the state turns out to be a copy, whose original may still be running. `isOffline` is true
   * during a restore, when no batch of commands is being applied and `Feature.settle` does not follow.
   */
  readonly stateCopied: (state: State, isOffline: boolean) => void;
}

export interface Reacting<State> {
  /** The feature's reaction to the messages of all topics. */
  readonly onMessage?: MessageHooks<State>;
  /** The feature's reactions to other events. */
  readonly hooks?: Partial<Hooks<State>>;
}

/** For each hook, the functions of all features that declare it. */
export type HookLists<State> = { readonly [Name in keyof Hooks<State>]: readonly Hooks<State>[Name][] };

/** Collects the features' hooks once, so that an event calls only the features that react to it. */
export function hookListsOf<State>(features: readonly Reacting<State>[]): HookLists<State> {
  const all = <Name extends keyof Hooks<State>>(name: Name): Hooks<State>[Name][] =>
    features.map(({ hooks }) => hooks?.[name]).filter((hook) => hook !== undefined);
  return {
    topicNamed: all("topicNamed"),
    costOfName: all("costOfName"),
    allowsTopic: all("allowsTopic"),
    allowsPublish: all("allowsPublish"),
    replacesTopic: all("replacesTopic"),
    keepsTopic: all("keepsTopic"),
    backlogs: all("backlogs"),
    prepareDeletion: all("prepareDeletion"),
    topicRemoving: all("topicRemoving"),
    topicDeleted: all("topicDeleted"),
    userOfPublisher: all("userOfPublisher"),
    connectionsLost: all("connectionsLost"),
    holdsRequestsOf: all("holdsRequestsOf"),
    mayHoldJob: all("mayHoldJob"),
    accessChanged: all("accessChanged"),
    stateCopied: all("stateCopied"),
  };
}
