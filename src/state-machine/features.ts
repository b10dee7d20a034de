/** The table of all replicated features, and the look-ups that follow from it. */

import type { StateSize } from "../base/limits/limits.js";
import { ACCESS } from "./access/rules/feature.js";
import { ALARMS } from "./alarms/rules/feature.js";
import type { Command } from "./command.js";
import { CONSUMERS } from "./consumers/rules/feature.js";
import { DELAYS } from "./delays/rules/feature.js";
import type { CommandRules, Feature, StoredName } from "./feature.js";
import { Needs } from "./needs.js";
import { PRESENCE } from "./presence/rules/feature.js";
import { REQUESTS } from "./requests/rules/feature.js";
import { RETENTION } from "./retention/rules/feature.js";
import { SESSIONS } from "./sessions/rules/feature.js";
import { SHARES } from "./shares/rules/feature.js";
import type { State } from "./state.js";
import { STREAM } from "./stream/rules/feature.js";
import type { PublishCommand } from "./topics/commands.js";
import { TOPICS } from "./topics/rules/feature.js";
import { TRANSACTIONS } from "./transactions/rules/feature.js";

/** Features are written, loaded and run in this order, which decides results. A new one goes last. */
const TABLE = [
  STREAM,
  TOPICS,
  // It publishes when it settles, so it comes before shares and consumers, which hand messages out when they do.
  ALARMS,
  SESSIONS,
  SHARES,
  ACCESS,
  DELAYS,
  CONSUMERS,
  PRESENCE,
  RETENTION,
  TRANSACTIONS,
  REQUESTS,
] as const;

type Listed = (typeof TABLE)[number];
type KindsOf<One> = One extends { readonly commands: infer Commands } ? keyof Commands : never;
type None<Missing extends never> = Missing;

/** The compiler names any command, and any stored field of `State`, that no feature in the table declares. @public */
export type Undeclared = None<
  Exclude<Command["kind"], KindsOf<Listed>> | Exclude<StoredName, Listed["stored"][number]>
>;

type QueriesOf<Table> = Table extends readonly [infer First, ...infer Rest]
  ? (First extends { queries(state: State): infer Own } ? Own : unknown) & QueriesOf<Rest>
  : unknown;

/** The views of all features. */
export type Queries = QueriesOf<typeof TABLE>;

export const FEATURES: readonly Omit<Feature<never>, "commands">[] = TABLE;

/** The steps of every envelope, without the features that have none. */
export const STEPS = {
  expire: FEATURES.flatMap(({ expire }) => expire ?? []),
  runDue: FEATURES.flatMap(({ runDue }) => runDue ?? []),
  runDueWithoutRoom: FEATURES.flatMap(({ runDue, dueNeedsRoom }) => (dueNeedsRoom ? [] : (runDue ?? []))),
  settle: FEATURES.flatMap(({ settle }) => settle ?? []),
} as const;

const BY_KIND: Readonly<Record<Command["kind"], CommandRules<Command>>> = Object.assign(
  {},
  ...TABLE.map(({ commands }) => commands),
);

export const COMMAND_RULES: readonly CommandRules<Command>[] = Object.values(BY_KIND);

/** The caller must give the rules no command of another kind. */
export function rulesOf({ kind }: Command): CommandRules<Command> {
  return BY_KIND[kind];
}

/** The path of every publish calls these rules by name, so that it needs no look-up and V8 can inline them. */
export const PUBLISH: CommandRules<PublishCommand> = TOPICS.commands.publish;

export function needsOf(state: State, command: Command): Needs {
  const needs = new Needs();
  if (command.kind === "publish") PUBLISH.growth.check(state, command, needs);
  else rulesOf(command).growth.check(state, command, needs);
  return needs;
}

/** See footprint.ts. */
export function sizeOf(state: State): StateSize {
  let memoryBytes = state.holdings.memoryBytes;
  let outsideBytes = 0;
  for (const feature of FEATURES) {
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
