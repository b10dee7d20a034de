/** Pauses an MQTT connection whose next publish has to wait for its turn, or whose large packet has to wait for memory. */
import { workOf } from "../../replica/scheduling/work.ts";
import { Sender } from "../../replica/scheduling/write-scheduler.ts";
import { Transfer, type TransferOwner } from "../transfer-queue.ts";
import { type Connection, Pause } from "./connection.ts";
import type { ServerContext } from "./context.ts";

/** The part of a `Client` that its intake uses. */
export interface IntakeClient {
  readonly user: string;
  readonly context: ServerContext;
  readonly connection: Connection;
  unpause(reason: Pause): void;
  /** Submits the publishes that have waited for a turn. */
  takeTurn(): void;
  slowed(waitedMs: number): void;
}

export class Intake extends Sender implements TransferOwner {
  readonly #client: IntakeClient;
  #transfer: Transfer | null = null;

  constructor(client: IntakeClient) {
    super();
    this.#client = client;
  }

  get user(): string {
    return this.#client.user;
  }

  /** The memory that is reserved for the current packet. */
  get reservedBytes(): number {
    return this.#transfer?.bytes ?? 0;
  }

  /** Returns whether a publish of this size may be submitted now. Otherwise the client's `takeTurn` is called later. */
  take(bytes: number): boolean {
    return this.#client.context.broker.writes.take(this, workOf(bytes));
  }

  onTurn(waitedMs: number): void {
    this.#client.slowed(waitedMs);
    this.#client.takeTurn();
  }

  override get hasUnreadInput(): boolean {
    const { isOpen, stream } = this.#client.connection;
    return isOpen && stream.readableLength > 0;
  }

  /** Reserves the memory for a large packet when it begins, and reports its progress. */
  gathered(packetBytes: number, receivedBytes: number, isComplete: boolean): void {
    const { context, connection } = this.#client;
    if (this.#transfer === null) {
      this.#transfer = new Transfer("packet", this.user, this);
      if (!context.transfers.reserve(this.#transfer, packetBytes)) connection.pause(Pause.Upload);
    }
    if (isComplete) context.transfers.completed(this.#transfer);
    else context.transfers.progressed(this.#transfer, receivedBytes);
  }

  start(waitedMs: number): void {
    this.#client.slowed(waitedMs);
    this.#client.unpause(Pause.Upload);
  }

  drop(): void {
    this.#client.connection.evict();
  }

  /** Reports that the current packet is being handled, and is no longer buffered. */
  handled(): void {
    if (this.#transfer !== null) this.#client.context.transfers.release(this.#transfer);
    this.#transfer = null;
  }

  end(): void {
    this.handled();
    this.#client.context.broker.writes.cancel(this);
  }
}
