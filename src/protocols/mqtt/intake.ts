/** Pauses an MQTT connection whose next publish has to wait for its turn, or whose large packet has to wait for memory. */
import { workOf } from "../../replica/scheduling/work.js";
import { Sender } from "../../replica/scheduling/write-scheduler.js";
import { Upload } from "../upload-queue.js";
import { type Connection, Pause } from "./connection.js";
import type { ServerContext } from "./context.js";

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

export class Intake extends Sender {
  readonly #client: IntakeClient;
  #upload: Upload | null = null;

  constructor(client: IntakeClient) {
    super();
    this.#client = client;
  }

  get user(): string {
    return this.#client.user;
  }

  /** Returns whether a publish of this size may be submitted now. Otherwise the client's `takeTurn` is called later. */
  take(bytes: number): boolean {
    return this.#client.context.broker.writes.take(this, workOf(bytes));
  }

  onTurn(waitedMs: number): void {
    this.#client.slowed(waitedMs);
    this.#client.takeTurn();
  }

  /** Reports the progress of a large packet. */
  gathered(heldBytes: number, missingBytes: number): void {
    this.#upload ??= new Upload(this.user, this);
    this.#client.context.uploads.received(this.#upload, heldBytes, missingBytes);
  }

  pause(): void {
    this.#client.connection.pause(Pause.Upload);
  }

  resume(waitedMs: number): void {
    this.#client.slowed(waitedMs);
    this.#client.unpause(Pause.Upload);
  }

  /** Reports that the current packet is being handled, and is no longer buffered. */
  handled(): void {
    const upload = this.#upload;
    this.#upload = null;
    if (upload !== null) this.#client.context.uploads.ended(upload);
  }

  end(): void {
    this.handled();
    this.#client.context.broker.writes.cancel(this);
  }
}
