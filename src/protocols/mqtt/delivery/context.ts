/** The surroundings of a delivery: the parts that all clients of an MQTT server share, and the facts of one connection. */
import type { Rights } from "../../../base/access/rights.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Logger } from "../../../base/runtime/logger.js";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.js";
import type { Broker } from "../../../replica/broker.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { PACKET_IDS } from "./packet-id.js";
import { ProgressGatherer } from "./progress-gatherer.js";
import { PublishEncoder } from "./publish-encoder.js";
import { VersionedEncoder } from "./stamp.js";

export interface DeliveryContextOptions {
  readonly broker: Broker;
  /** Counts against the node's memory. */
  readonly usage?: { passBytes: number };
  readonly metrics: Pick<ProtocolMetrics, "messagesOut" | "bytesOut" | "dropped">;
  readonly logger: Logger;
  readonly clock: Clock;
  /** How many packet identifiers there are. A simulation has few, so that they collide. */
  readonly packetIds?: number | undefined;
}

export interface DeliveryContext extends DeliveryContextOptions {
  readonly packetIds: number;
  /** By protocol level, and for the clients of level 5 that want versions. */
  readonly encoders: Readonly<Record<4 | 5 | "versioned", PublishEncoder>>;
  readonly progress: ProgressGatherer;
}

/** One per MQTT server. */
export function createDeliveryContext(options: DeliveryContextOptions): DeliveryContext {
  const nowMs = (): number => options.broker.nowMs();
  const { packetIds = PACKET_IDS } = options;
  return {
    ...options,
    packetIds,
    encoders: {
      4: new PublishEncoder(4, nowMs, packetIds),
      5: new PublishEncoder(5, nowMs, packetIds),
      versioned: new VersionedEncoder(options.broker, packetIds),
    },
    progress: new ProgressGatherer(options),
  };
}

/** The client's connection. */
export interface Outlet {
  readonly isOpen: boolean;
  /** Bytes written and not yet taken by the operating system. */
  readonly backlogBytes: number;
  readonly channel?: { readonly isEncrypted: boolean };
  send(bytes: Uint8Array): void;
  /** Counts a payload that waits for this client in the buffer budget, until `release`. */
  retain(payload: Uint8Array): void;
  release(payload: Uint8Array): void;
}

/** The epoch tells the connections of one session apart. */
export interface ClientSession {
  readonly number: number;
  readonly epoch: number;
  readonly isKept: boolean;
}

export interface DeliveryOptions {
  readonly context: DeliveryContext;
  readonly outlet: Outlet;
  readonly meter?: { sent(messages: number, bytes: number): void };
  /** Has the present rights of the client. */
  readonly access: { readonly rights: Rights; readonly login?: { readonly user: string } };
  readonly level: 4 | 5;
  readonly session: ClientSession;
  readonly clientId: string;
  /** Receive Maximum of CONNECT (MQTT 5.0, 3.1.2.11.3); 65,535 by default. */
  readonly receiveMax: number;
  /** Maximum Packet Size of CONNECT (3.1.2.11.4); Infinity by default. */
  readonly packetBytesMax: number;
  /** Topic Alias Maximum of CONNECT (3.1.2.11.5); 0 by default. */
  readonly topicAliasMax: number;
  readonly wantsVersions?: boolean;
  /** Delivery cannot go on (the store failed, say): the connection is to be closed. */
  readonly onFailed: (error: unknown) => void;
}

/** Lets a part of the delivery ask for more messages to be sent. */
export interface Pump {
  pump(): void;
}

/** The current state of the session; `undefined` once it has ended or another connection owns it. */
export function presentSession({ context, session }: DeliveryOptions): Session | undefined {
  const present = context.broker.state.sessions.byNumber(session.number);
  return present?.epoch === session.epoch ? present : undefined;
}
