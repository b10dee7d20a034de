/** Lists all features of the state machine, and derives lookup tables from that list. */

import type { StateSize } from "../base/limits/limits.ts";
import { ACCESS } from "./access/rules/feature.ts";
import { ALARMS } from "./alarms/rules/feature.ts";
import { BASE_FORMAT_VERSION } from "./cluster-version.ts";
import type { Command } from "./command.ts";
import { CONSUMERS } from "./consumers/rules/feature.ts";
import { DELAYS } from "./delays/rules/feature.ts";
import type { CommandRules, Feature, StoredName } from "./feature.ts";
import { hookListsOf } from "./hooks.ts";
import { IMPORTS } from "./imports/rules/feature.ts";
import { Needs } from "./needs.ts";
import { PINS } from "./pins/rules/feature.ts";
import { PRESENCE } from "./presence/rules/feature.ts";
import { REFUSALS } from "./refusals/rules/feature.ts";
import { REQUESTS } from "./requests/rules/feature.ts";
import { RETENTION } from "./retention/rules/feature.ts";
import { SCHEMAS } from "./schemas/rules/feature.ts";
import { checkInvalid } from "./schemas/rules/violations.ts";
import { SESSIONS } from "./sessions/rules/feature.ts";
import { SHARED_SUBSCRIPTIONS } from "./shared-subscriptions/rules/feature.ts";
import type { State } from "./state.ts";
import { STREAM } from "./stream/rules/feature.ts";
import type { PublishCommand } from "./topics/commands.ts";
import { TOPICS } from "./topics/rules/feature.ts";
import { STREAM_KEY } from "./topics/rules/stream-key.ts";
import { TRANSACTIONS } from "./transactions/rules/feature.ts";

/**
 * All features, in the order in which they are written, loaded and run. The order affects replicated results,
 * so add a new feature at the end.
 */
const TABLE = [
  STREAM,
  TOPICS,
  // Alarms must come before shared subscriptions and consumers in this list. Alarms publish messages at the
  // end of each batch of commands, and the other two must run afterwards to hand those messages out.
  ALARMS,
  SESSIONS,
  SHARED_SUBSCRIPTIONS,
  ACCESS,
  DELAYS,
  CONSUMERS,
  PRESENCE,
  RETENTION,
  TRANSACTIONS,
  REQUESTS,
  IMPORTS,
  PINS,
  STREAM_KEY,
  SCHEMAS,
  REFUSALS,
] as const;

type Listed = (typeof TABLE)[number];
type KindsOf<One> = One extends { readonly commands: infer Commands } ? keyof Commands : never;
type None<Missing extends never> = Missing;

/**
 * A compile-time check that fails for any command, or stored field of `State`, that no feature in `TABLE`
 * declares. @public
 */
export type UndeclaredByFeatures = None<
  Exclude<Command["kind"], KindsOf<Listed>> | Exclude<StoredName, Listed["stored"][number]>
>;

type QueriesOf<Table> = Table extends readonly [infer First, ...infer Rest]
  ? (First extends { queries(state: State): infer Own } ? Own : unknown) & QueriesOf<Rest>
  : unknown;

/** The combined read-only views of all features. */
export type Queries = QueriesOf<typeof TABLE>;

export const FEATURES: readonly Omit<Feature<never>, "commands">[] = TABLE;

/**
 * All features, in the order in which their hooks run (see hooks.ts): three come first, and the rest follow
 * in the order of `TABLE`. This order affects replicated results too.
 */
export const IN_HOOK_ORDER: typeof FEATURES = [...new Set([SHARED_SUBSCRIPTIONS, PINS, CONSUMERS, ...TABLE])];

export const HOOKS = hookListsOf(IN_HOOK_ORDER);

export const MESSAGE_HOOKS = IN_HOOK_ORDER.flatMap(({ onMessage }) => onMessage ?? []);

const BY_KIND: Readonly<Record<Command["kind"], CommandRules<Command>>> = Object.assign(
  {},
  ...TABLE.map(({ commands }) => commands),
);

export const COMMAND_RULES: readonly CommandRules<Command>[] = Object.values(BY_KIND);

/**
 * Returns the definition for a command's kind. The caller must pass only commands of that kind to the
 * definition's functions.
 */
export function rulesOf({ kind }: Command): CommandRules<Command> {
  return BY_KIND[kind];
}

/** Returns the lowest cluster version at which a node may propose a command. See `CommandRules.since`. */
export function sinceOfCommand(command: Command): number {
  return rulesOf(command).since?.(command) ?? BASE_FORMAT_VERSION;
}

/**
 * The definition of the publish command. The hot path uses it directly, which avoids a lookup and lets V8
 * inline the calls.
 */
export const PUBLISH_RULES: CommandRules<PublishCommand> = TOPICS.commands.publish;

export function needsOf(state: State, command: Command): Needs {
  const needs = new Needs();
  if (command.violation !== undefined && command.kind !== "open-session")
    checkInvalid(state, command, command.violation, needs);
  else if (command.kind === "publish") PUBLISH_RULES.growth.check(state, command, needs);
  else rulesOf(command).growth.check(state, command, needs);
  return needs;
}

/** Returns the estimated memory use of the state (see footprint.ts). `features` may omit unused ones. */
export function stateSizeOf(state: State, features = FEATURES): StateSize {
  let memoryBytes = state.holdings.memoryBytes;
  let outsideBytes = 0;
  for (const feature of features) {
    memoryBytes += feature.memoryBytes(state);
    outsideBytes += feature.outsideBytes?.(state) ?? 0;
  }
  return {
    memoryBytes,
    outsideBytes,
    topicCount: state.topics.size,
    reservedBytes: state.delays.reservedBytes,
  };
}
