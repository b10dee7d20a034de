/**
 * Submits `close-session` for ended connections, and retries until it is committed or another connection has the session. The will and the
 * session's expiry depend on that command.
 */

import type { ErrorCode } from "../../base/errors.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Broker } from "../../replica/broker.js";
import type { CloseSessionCommand } from "../../state-machine/command.js";
import type { CommandResult } from "../../state-machine/effects.js";
import type { Session } from "../../state-machine/sessions/session-view.js";

/** Not retried: a displacement has dealt with the will, and after a shutdown the group notices that the node is gone. */
const FINAL: ReadonlySet<ErrorCode> = new Set(["session_displaced", "shutting_down"]);
const RETRY_MS = 250;

export class SessionCloser {
  readonly #broker: Broker;
  readonly #clock: Clock;
  /** Commands to retry, oldest first. */
  #refused: CloseSessionCommand[] = [];
  #underWay = 0;
  #cancelRetry: Cancel | null = null;
  #onSettled: (() => void)[] = [];
  #isOver = false;

  constructor(broker: Broker, clock: Clock) {
    this.#broker = broker;
    this.#clock = clock;
  }

  close(command: CloseSessionCommand): void {
    this.#underWay += 1;
    this.#broker.submit(command, (result) => this.#done(command, result));
  }

  /** Closes a session whose client never got its CONNACK. The will is published all the same (MQTT-3.1.2-8). */
  closeUnused({ number: session, epoch }: Session): void {
    this.close({
      kind: "close-session",
      session,
      epoch,
      withWill: true,
      expirySeconds: null,
      sentThrough: 0,
    });
  }

  /** Resolves when no command is pending, or after `timeoutMs`. Retries end then. */
  async settled(timeoutMs: number): Promise<void> {
    await new Promise<void>((resolve) => {
      const cancel = this.#clock.after(timeoutMs, resolve);
      this.#onSettled.push(() => {
        cancel();
        resolve();
      });
      this.#tellSettled();
    });
    this.#isOver = true;
    this.#cancelRetry?.();
    this.#refused = [];
  }

  #done(command: CloseSessionCommand, result: CommandResult): void {
    this.#underWay -= 1;
    if (result.kind === "failed" && !FINAL.has(result.code) && !this.#isOver) {
      this.#refused.push(command);
      this.#cancelRetry ??= this.#clock.after(RETRY_MS, () => this.#retry());
    }
    this.#tellSettled();
  }

  #retry(): void {
    this.#cancelRetry = null;
    const commands = this.#refused;
    this.#refused = [];
    for (const command of commands) this.close(command);
  }

  #tellSettled(): void {
    if (this.#underWay > 0 || this.#refused.length > 0) return;
    for (const resolve of this.#onSettled.splice(0)) resolve();
  }
}

const TICK_RETRY_MS = 1_000;

export interface LostOpensOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  /** Finds the client that holds this connection of a session. */
  readonly clients: { of(session: number, epoch: number): object | undefined };
  readonly closer: SessionCloser;
}

/**
 * Tracks clients that were refused because their `open-session` had no result in time. The command may still commit and leave a session that
 * counts as connected, so such sessions are looked up after a later command and closed.
 */
export class LostOpens {
  readonly #options: LostOpensOptions;
  #clientIds = new Set<string>();
  #isAsking = false;

  constructor(options: LostOpensOptions) {
    this.#options = options;
  }

  add(clientId: string): void {
    this.#clientIds.add(clientId);
    if (!this.#isAsking) this.#ask();
  }

  /** A node's commands are applied in order: once this tick is applied, each earlier command has been applied or never will be. */
  #ask(): void {
    this.#isAsking = true;
    const asked = this.#clientIds;
    this.#clientIds = new Set();
    const { broker, clock } = this.#options;
    broker.submit({ kind: "tick" }, (result) => {
      if (result.kind === "failed") {
        for (const clientId of asked) this.#clientIds.add(clientId);
        if (result.code !== "shutting_down") clock.after(TICK_RETRY_MS, () => this.#ask());
        return;
      }
      // Deferred, so that a session opened in the same turn has its `Client` by then.
      clock.soon(() => this.#settle(asked));
    });
  }

  #settle(clientIds: ReadonlySet<string>): void {
    const { broker, clients, closer } = this.#options;
    const { nodeId } = broker.status();
    for (const clientId of clientIds) {
      const session = broker.state.sessions.byClientId(clientId);
      if (session?.owner?.node !== nodeId) continue;
      if (clients.of(session.number, session.epoch) === undefined) closer.closeUnused(session);
    }
    this.#isAsking = false;
    if (this.#clientIds.size > 0) this.#ask();
  }
}
