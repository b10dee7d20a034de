/** The types in which the rows of the benchmark are written, and the sizes that many of them share. */
import type { FeatureName } from "../../features.ts";
import type { Context } from "./context.ts";
import { USED } from "./used-node.ts";

/** Performs an operation, and resolves with whether its result is right. */
export type Operation = () => Promise<boolean>;

export interface Task {
  readonly run: Operation;
  /** The number of operations in one call of `run`. The default is 1. */
  readonly count?: number;
  /** Prepares each call of `run`, and is not measured. */
  readonly before?: () => Promise<unknown>;
  /** Checks the server's state after the last call of `run`, and is not measured. */
  readonly after?: Operation;
}

/** Sets up a row on one server, and returns what to measure there. */
export type Setup = (context: Context) => Task | Operation | Promise<Task | Operation>;

/** The interfaces of a node. `serve` is the node's own process, and `js` the JavaScript client. */
export const INTERFACES = ["serve", "mqtt", "http", "js", "cli"] as const;
export type Interface = (typeof INTERFACES)[number];

/** The usual size, and what it counts. */
export type Size = readonly [usual: number, unit: string];

/** An operation, which becomes one row for each interface that offers it. */
export interface Feature extends Partial<Record<Interface, Setup>> {
  readonly name: string;
  /** The product's feature that the operation belongs to. */
  readonly of: FeatureName;
  /** Says what one operation is. */
  readonly work: string;
  /** A feature without a size is measured once, on an empty node. */
  readonly size?: Size;
  /** Whether the operation's input or result is in proportion to the size. */
  readonly grows?: true;
  /** Creates the state that the feature's rows share on a node. */
  readonly prepare?: (context: Context) => Promise<unknown>;
  /** Whether mosquitto runs the `mqtt` or `serve` row too. */
  readonly mosquitto?: boolean;
  /** The same job for NATS. */
  readonly nats?: Setup;
  /** The same job for Node's own Argon2, which runs in the benchmark's process. */
  readonly argon2?: Setup;
  /** The highest acceptable cost as a multiple of the peer's. The peer of `cli` is an empty Node. */
  readonly targets?: Partial<Record<Interface, number>>;
  /** Whether the command works without a node, so that only its own time is shown. */
  readonly isLocal?: true;
}

export const DEVICES: Size = [USED.devices, "devices"];
export const TOPICS: Size = [USED.devices * USED.sensors.length, "retained topics"];
export const SESSIONS: Size = [USED.devices, "sessions"];
export const HISTORY: Size = [USED.readings, "stored readings"];
