/**
 * Tells the cluster that a client has disconnected, with a `close-session` command. That command triggers the
 * will message and starts the session's expiry. It is therefore retried until it commits or another
 * connection takes the session over.
 */

import type { ErrorCode } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { CloseSessionCommand } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";

/**
 * The errors after which the node stops trying to tell the cluster that a client has disconnected:
 *
 * - Another connection took over the session, which already dealt with the old will message.
 * - This node is shutting down. The cluster will notice, and mark its clients as disconnected.
 */
const FINAL: ReadonlySet<ErrorCode> = new Set(["session_displaced", "shutting_down"]);
const RETRY_MS = 250;

export class SessionCloser {
  readonly #broker: NodeBroker;
  readonly #clock: Clock;
  /** The `close-session` commands that failed and will be retried, oldest first. */
  #refused: CloseSessionCommand[] = [];
  #underWay = 0;
  #cancelRetry: Cancel | null = null;
  #onSettled: (() => void)[] = [];
  #isOver = false;

  constructor(broker: NodeBroker, clock: Clock) {
    this.#broker = broker;
    this.#clock = clock;
  }

  close(command: CloseSessionCommand): void {
    this.#underWay += 1;
    this.#broker.submit(command, (result) => this.#done(command, result));
  }

  /**
   * Closes a session whose client never received its CONNACK. The will message is still published
   * (MQTT-3.1.2-8).
   */
  closeUnused({ number: session, epoch }: Pick<Session, "number" | "epoch">): void {
    this.close({
      kind: "close-session",
      session,
      epoch,
      withWill: true,
      expirySeconds: null,
      sentThrough: 0,
    });
  }

  /**
   * Resolves when no `close-session` command is pending, or after `timeoutMs`. No commands are retried
   * afterwards.
   */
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

export interface TimedOutOpensOptions {
  readonly broker: NodeBroker;
  readonly clock: Clock;
  /** Looks up a connected client by its session number and connection epoch. */
  readonly clients: { of(session: number, epoch: number): object | undefined };
  readonly closer: SessionCloser;
}

/**
 * Cleans up after CONNECTs that timed out waiting for their Raft commit. The client is rejected, but its
 * command may still commit later, leaving a session that is marked as connected. This class finds such
 * sessions and closes them.
 */
export class TimedOutOpens {
  readonly #options: TimedOutOpensOptions;
  #clientIds = new Set<string>();
  #isAsking = false;

  constructor(options: TimedOutOpensOptions) {
    this.#options = options;
  }

  add(clientId: string): void {
    this.#clientIds.add(clientId);
    if (!this.#isAsking) this.#ask();
  }

  /**
   * Closes the sessions that were left without a client because their CONNECT timed out but was still
   * committed.
   *
   * It first commits a no-op command (`tick`). A node's commands are applied in order, so none of those
   * CONNECTs can take effect after that.
   */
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
      // Wait a moment before looking for sessions without a client. A session that was opened in this event
      // loop turn may not have its `Client` yet, and would be closed by mistake.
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
