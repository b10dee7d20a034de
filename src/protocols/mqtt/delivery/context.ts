/**
 * The inputs of message delivery: the components that all clients of an MQTT server share, and the options of
 * one connection.
 */
import type { Permissions } from "../../../base/access/permissions.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import { givenBounds } from "../../../base/runtime/given-memory.ts";
import type { ProbedSocket } from "../../../base/runtime/link-probe.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import type { ProtocolMetrics } from "../../../base/runtime/metrics.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { PACKET_IDS } from "./packet-id.ts";
import { ProgressGatherer } from "./progress-gatherer.ts";
import { PublishEncoder } from "./publish-encoder.ts";
import type { PublisherStamps } from "./publisher-stamps.ts";
import { VersionedEncoder } from "./stamp.ts";
import type { AliasQuota } from "./topic-aliases.ts";

export interface DeliveryContextOptions {
  readonly broker: NodeBroker;
  /**
   * A counter of the bytes that the server uses to remember SUBSCRIBE requests until their retained messages
   * are sent. These bytes count towards the node's memory limit.
   */
  readonly usage?: { passBytes: number };
  readonly metrics: Pick<ProtocolMetrics, "messagesOut" | "bytesOut" | "dropped">;
  readonly logger: Logger;
  readonly clock: Clock;
  /** The number of available packet identifiers. The simulator uses a small number to provoke collisions. */
  readonly packetIds?: number | undefined;
}

export interface DeliveryContext extends DeliveryContextOptions {
  readonly packetIds: number;
  /**
   * The PUBLISH encoders for MQTT 3.1.1 (`4`) and MQTT 5 (`5`). The `versioned` one also adds each retained
   * message's version, for MQTT 5 clients that asked for it to do compare-and-swap.
   */
  readonly encoders: Readonly<Record<4 | 5 | "versioned", PublishEncoder>>;
  readonly progress: ProgressGatherer;
  readonly aliases: AliasQuota;
}

/** Creates the delivery components that all clients share. Called once per MQTT server. */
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
    aliases: { free: givenBounds().topicAliases },
  };
}

/** The part of the client's connection that is used to send messages. */
export interface DeliveryOutlet {
  readonly isOpen: boolean;
  /** The number of written bytes that the operating system has not accepted yet. */
  readonly backlogBytes: number;
  readonly channel?: { readonly isEncrypted: boolean };
  /** The TCP or TLS socket that carries the connection, if there is one. */
  readonly socket?: ProbedSocket | undefined;
  send(bytes: Uint8Array): void;
  /**
   * Counts a payload that is queued for this client towards the node's buffer limit, until `release` is
   * called.
   */
  retain(payload: Uint8Array): void;
  release(payload: Uint8Array): void;
}

/** Identifies a client's session. The `epoch` distinguishes successive connections to the same session. */
export interface ClientSession {
  readonly number: number;
  readonly epoch: number;
  readonly isPersistent: boolean;
}

export interface DeliveryOptions {
  readonly context: DeliveryContext;
  readonly outlet: DeliveryOutlet;
  readonly meter?: { sent(messages: number, bytes: number): void };
  /** The client's identity and current permissions. */
  readonly access: { readonly permissions: Permissions; readonly identity?: { readonly user: string } };
  readonly level: 4 | 5;
  readonly session: ClientSession;
  readonly clientId: string;
  /** The client's Receive Maximum from CONNECT (MQTT 5.0, 3.1.2.11.3). Defaults to 65,535. */
  readonly receiveMax: number;
  /** The client's Maximum Packet Size from CONNECT (MQTT 5.0, 3.1.2.11.4). Defaults to Infinity. */
  readonly packetBytesMax: number;
  /** The client's Topic Alias Maximum from CONNECT (MQTT 5.0, 3.1.2.11.5). Defaults to 0. */
  readonly topicAliasMax: number;
  readonly wantsVersions?: boolean;
  /** Present once the client has asked for the publishers of messages. */
  readonly publisherStamps?: PublisherStamps | undefined;
  /**
   * Called for a message that exceeds the client's Maximum Packet Size. `isCertain` is false if the client may
   * have received it nevertheless.
   */
  onTooLarge?(message: StoredMessage, isCertain: boolean): void;
  /**
   * Called when delivery cannot continue, for example after a store failure. It must close the connection.
   */
  onFailed(error: unknown): void;
}

/** Lets a component of `MqttDelivery` trigger an attempt to send more messages to the client. */
export interface Pump {
  pump(): void;
}

/**
 * Returns the session's current replicated state, or `undefined` if the session has ended or another
 * connection owns it.
 */
export function currentSession({ context, session }: DeliveryOptions): Session | undefined {
  const present = context.broker.state.sessions.byNumber(session.number);
  return present?.epoch === session.epoch ? present : undefined;
}
