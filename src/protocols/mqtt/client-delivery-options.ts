/**
 * Presents a `Client` to message delivery. It reads the values from the client, because a copy of them would
 * take 200 bytes for each subscriber.
 */
import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../base/errors.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { ClientAccess } from "./authentication.ts";
import type { Connection } from "./connection.ts";
import type { ClientSession, DeliveryContext, DeliveryOptions } from "./delivery/context.ts";
import type { PublisherStamps } from "./delivery/publisher-stamps.ts";
import type { ProtocolLevel } from "./packets/protocol.ts";
import { reportTooLarge } from "./refusal-notices.ts";
import type { SubscribingClient } from "./subscriptions.ts";

interface ReceivingClient extends SubscribingClient {
  sent(messages: number, bytes: number): void;
}

export class ClientDeliveryOptions implements DeliveryOptions {
  readonly #client: ReceivingClient;

  constructor(client: ReceivingClient) {
    this.#client = client;
  }

  get context(): DeliveryContext {
    return this.#client.context.delivery;
  }

  get outlet(): Connection {
    return this.#client.connection;
  }

  get meter(): ReceivingClient {
    return this.#client;
  }

  get access(): ClientAccess {
    return this.#client.access;
  }

  get level(): ProtocolLevel {
    return this.#client.level;
  }

  get session(): ClientSession {
    return this.#client.session;
  }

  get clientId(): string {
    return this.#client.id;
  }

  get receiveMax(): number {
    return this.#client.connect.receiveMax;
  }

  get packetBytesMax(): number {
    return this.#client.connect.packetBytesMax;
  }

  get topicAliasMax(): number {
    return this.#client.connect.topicAliasMax;
  }

  get wantsVersions(): boolean {
    return this.#client.connect.wantsVersions;
  }

  get publisherStamps(): PublisherStamps | undefined {
    return this.#client.subscriptions.publisherStamps;
  }

  onTooLarge(message: StoredMessage, isCertain: boolean): void {
    reportTooLarge(this.#client, message, this.packetBytesMax, isCertain);
  }

  onFailed(error: unknown): void {
    const { context, connection, id: clientId } = this.#client;
    const code = error instanceof JangadaError ? error.code : "internal";
    if (code !== "memory_full") context.logger.error({ clientId, err: error }, "a subscription failed");
    connection.refuse(code, code === "memory_full" ? NO_MEMORY_FOR_CLIENTS : "its subscription failed");
  }
}
