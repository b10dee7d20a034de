/** Describes the load of a fleet, in which many clients each send little. Message n is due n / rate seconds after the start. */

import type { Address } from "../../../lib/server.ts";
import { WARM_UP_BASE } from "../../clients/sequence.ts";

/**
 * The ways in which a fleet's publishers and subscribers are matched:
 * - pairs: each publisher has a subscriber of its own.
 * - share: the subscribers form one shared subscription to all topics.
 * - broadcast: every subscriber gets every message.
 * - streams: like pairs, but with HTTP publishes and event streams. `publishers` is then the number of topics.
 */
export type Shape = "pairs" | "share" | "broadcast" | "streams";

export interface Plan {
  readonly shape: Shape;
  /** The number of publishers. Message n comes from publisher n % publishers. */
  readonly publishers: number;
  readonly subscribers: number;
  /** The total number of publishes per second. */
  readonly rate: number;
  /** Makes MQTT clients use QoS 0 and clean sessions. */
  readonly isQos0?: boolean;
}

/** The line that the loader prints when its warm-up ends. */
export const MEASURING = "measuring";

export const FLEET_PAYLOAD_BYTES = 64;
/** The number in the payload of message 0. */
export const FIRST_SEQUENCE = WARM_UP_BASE;
/** The sequence number used by the bystander, a client that keeps publishing while the fleet connects. */
export const BYSTANDER_SEQUENCE = FIRST_SEQUENCE - 1;

const CLIENTS_PER_ADDRESS = 1_000;
let dialled = 0;

/**
 * Picks a node round-robin, and a loopback address to connect from. Several addresses are used, and different ones in
 * each run, because Linux takes milliseconds to find a free port once half of an address's ports are in use.
 */
export function nodeAt(nodes: readonly Address[], place: number): Address {
  const node = nodes[place % nodes.length];
  if (node === undefined) throw new Error("there is no node");
  const localAddress = `127.1.${process.pid % 256}.${1 + Math.floor(dialled++ / CLIENTS_PER_ADDRESS)}`;
  return { host: node.host, port: node.port, localAddress };
}

/** The callbacks through which the clients report to the load generator. */
export interface FleetEvents {
  onAcknowledged(): void;
  onDelivered(subscriber: number, sequence: number): void;
  /** Called for a refused request or a closed connection. */
  onFailure(reason: string): void;
}

/** The clients of one protocol. */
export interface Clients {
  /** The number of clients, each of which connects through `join`. */
  readonly count: number;
  /** Connects the client that publishes while the others connect, and resolves with its publish function. */
  joinBystander(): Promise<() => void>;
  /** Resolves when that client is connected and, if it reads, subscribed. */
  join(client: number): Promise<void>;
  publish(message: number): void;
}
