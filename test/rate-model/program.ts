/** The description of one run of the model: the users' rates, what each device does, and when the cluster stalls. */

export type QoS = 0 | 1 | 2;

/** A user's limits. 0 means no limit. */
export interface User {
  readonly name: string;
  readonly publishesPerSecond: number;
  readonly bytesPerSecond: number;
}

export interface Burst {
  /** The time since the previous burst, or since the connection was accepted. */
  readonly afterMs: number;
  readonly count: number;
  /** The QoS levels, which the publishes use in rotation. */
  readonly qos: readonly QoS[];
  readonly payloadBytes: number;
}

/** The plan for one connection of a device. */
export interface Visit {
  /** The time since the device's previous connection ended. */
  readonly afterMs: number;
  readonly node: number;
  /** Whether the device has lost its unacknowledged messages, and numbers its readings and packets from 1 again. */
  readonly hasRebooted: boolean;
  readonly subscribes: boolean;
  readonly bursts: readonly Burst[];
  /** The time from the last burst to the end. */
  readonly lingerMs: number;
  /** `silence` leaves a half-open connection, which a keep-alive timeout or a takeover ends. */
  readonly end: "disconnect" | "close" | "reset" | "silence" | "kick";
}

export interface Device {
  readonly name: string;
  readonly user: User;
  /** An evader uses a new client id for each connection. Its neighbours together stay below half the rate. */
  readonly role: "ordinary" | "evader" | "neighbour";
  readonly level: 4 | 5;
  readonly isPersistent: boolean;
  readonly keepAliveSeconds: number;
  readonly will: "none" | "same topic" | "other topic";
  readonly resends: "never" | "with DUP" | "without DUP";
  /** Whether it starts to publish without waiting for CONNACK. */
  readonly pipelines: boolean;
  /** How long the server's packets take to reach it. */
  readonly latencyMs: number;
  readonly visits: readonly Visit[];
}

/** A period in which nothing commits. */
export interface Stall {
  readonly fromMs: number;
  readonly toMs: number;
  /** Whether the nodes also apply backpressure to all publishers. */
  readonly saturates: boolean;
}

export interface Program {
  readonly kind: string;
  readonly nodes: number;
  readonly commitMs: number;
  readonly users: readonly User[];
  readonly devices: readonly Device[];
  readonly stalls: readonly Stall[];
  /** When the nodes shut down, or `null` for a while after the last device has finished. */
  readonly shutdownMs: number | null;
}

/** Returns the time for which a publish uses up its user's rate. */
export function costMs(
  { publishesPerSecond, bytesPerSecond }: User,
  publishes: number,
  bytes: number,
): number {
  return (
    1_000 *
    Math.max(publishesPerSecond && publishes / publishesPerSecond, bytesPerSecond && bytes / bytesPerSecond)
  );
}

/** The overdraft beyond which repaying it takes half of the user's rate. */
export const FREE_OVERDRAFT_MS = 900_000;

/** Returns the limit of a user's overdraft. The numbers are repeated here, so that the model checks the product's. */
export function overdraftLimitMs(user: User): number {
  return FREE_OVERDRAFT_MS + costMs(user, 32_768, 8 * 1024 * 1024);
}
