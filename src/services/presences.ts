/**
 * Synchronizes the replicated state with this process's connections that hold a presence (a retained message
 * that lasts as long as a connection). Protocol servers report connects and disconnects. Each command is
 * retried until it is committed, so neither event needs a leader to be available.
 */
import { RateLimitedLog } from "../../common/rate-limited-log.js";
import type { Identity } from "../base/access/model.js";
import type { ErrorCode } from "../base/errors.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import type { NodeBroker } from "../replica/broker.js";

export interface PresenceRequest {
  readonly topic: string;
  readonly info: string | null;
  /** How long the presence remains after this connection closes. */
  readonly graceMs: number;
}

export interface HoldRequest extends PresenceRequest {
  /** The client's identity. The protocol server has already checked its permission to write to the topic. */
  readonly identity: Identity;
  /** The MQTT client id, which is substituted for `%c` in grants, or "" for an SSE stream. */
  readonly clientId: string;
  /**
   * Called when the presence was released because the client lost its permission. The protocol server must
   * then close the connection. Never called before `hold` has returned.
   */
  readonly ended: () => void;
}

export interface Hold {
  /**
   * Resolves with the error code if the first attempt to register the presence was rejected (`memory_full`,
   * for example). Resolves with `null` on success, or if the cluster has no leader or is slow. Failed
   * attempts are retried until `release` is called.
   */
  readonly refusal: Promise<ErrorCode | null>;
  /** Releases this connection's hold on the presence. Safe to call more than once. */
  release(): void;
}

export interface PresenceServiceOptions {
  readonly broker: Pick<NodeBroker, "submit" | "state" | "listenToAccess">;
  readonly autoCreate: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

const RETRY_MS = 250;
/**
 * The retry delay after a presence was rejected for lack of capacity. It is long because that condition
 * persists and may affect thousands of connections.
 */
const REFUSED_RETRY_MS = 5_000;
/** How long `Hold.refusal` waits for the result of the first attempt before resolving with `null`. */
const FIRST_TRY_MS = 500;
const TRANSIENT_ERRORS: ReadonlySet<ErrorCode> = new Set([
  "no_leader",
  "not_ready",
  "outcome_unknown",
  "overloaded",
  "shutting_down",
]);
const REVOKED: ReadonlySet<ErrorCode> = new Set(["login_failed", "login_required", "not_authorized"]);

export class PresenceService {
  readonly #options: PresenceServiceOptions;
  readonly #log: RateLimitedLog;
  readonly #held = new Map<number, HoldRequest>();
  /**
   * The ids of the holds that this node rejected on every attempt, before proposing them to Raft. They need
   * no release command. Those commands would otherwise pile up as streams open and close during an outage.
   */
  readonly #unproposed = new Set<number>();
  /**
   * The ids of the holds whose last command failed, grouped by retry delay. A retry submits a hold or a
   * release command, depending on whether the hold is still active.
   */
  readonly #retries = new Map<number, { readonly holds: Set<number>; readonly cancel: Cancel }>();
  #lastHold = 0;
  #isStopped = false;

  constructor(options: PresenceServiceOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
    options.broker.listenToAccess((isTouched) => {
      for (const [hold, request] of this.#held)
        if (isTouched(request.identity) && !this.#mayHold(request)) this.#revoke(hold);
    });
  }

  /** The number of this process's connections that hold a presence. */
  get size(): number {
    return this.#held.size;
  }

  hold(request: HoldRequest): Hold {
    this.#lastHold += 1;
    const hold = this.#lastHold;
    this.#held.set(hold, request);
    this.#unproposed.add(hold);
    const refusal = new Promise<ErrorCode | null>((resolve) => {
      const cancel = this.#options.clock.after(FIRST_TRY_MS, () => resolve(null));
      this.#submit(hold, (code) => {
        cancel();
        resolve(code);
      });
    });
    return { refusal, release: () => void this.#release(hold) };
  }

  /**
   * Registers all of this process's presences again. Called when the cluster has released them because it
   * considered the process dead, or after installing a snapshot, which may include such a release.
   */
  holdAgain(): void {
    for (const hold of this.#held.keys()) this.#submit(hold);
  }

  stop(): void {
    this.#isStopped = true;
    for (const { cancel } of this.#retries.values()) cancel();
  }

  #mayHold({ identity, clientId, topic }: HoldRequest): boolean {
    const { access } = this.#options.broker.state;
    return access.admits(identity) && access.permissionsOf(identity, clientId).mayWrite(topic, clientId);
  }

  #release(hold: number): HoldRequest | undefined {
    const request = this.#held.get(hold);
    if (!this.#held.delete(hold)) return undefined;
    if (this.#unproposed.delete(hold)) for (const { holds } of this.#retries.values()) holds.delete(hold);
    else this.#submit(hold);
    return request;
  }

  #revoke(hold: number): void {
    this.#release(hold)?.ended();
  }

  /**
   * Submits `hold-presence` if the hold is still active, and `release-presence` otherwise. A node's commands
   * are applied in order, so the last command wins.
   */
  #submit(hold: number, told: (refusal: ErrorCode | null) => void = () => undefined): void {
    const { broker, autoCreate } = this.#options;
    const request = this.#held.get(hold);
    if (request === undefined) {
      broker.submit({ kind: "release-presence", hold }, (result) => {
        // Do not retry on `upgrade_pending`: no presence can exist before the cluster is upgraded.
        if (result.kind === "failed" && result.code !== "upgrade_pending") this.#retry(hold, RETRY_MS);
      });
      return;
    }
    const { topic, info, graceMs, clientId, identity } = request;
    const wasUnproposed = this.#unproposed.delete(hold);
    let isRefusedAtOnce = false;
    broker.submit(
      { kind: "hold-presence", hold, topic, info, graceMs, clientId, autoCreate },
      (result) => {
        isRefusedAtOnce = result.kind === "failed";
        told(result.kind === "failed" ? this.#failed(hold, topic, result.code) : null);
      },
      identity,
    );
    if (wasUnproposed && isRefusedAtOnce && this.#held.has(hold)) this.#unproposed.add(hold);
  }

  #failed(hold: number, topic: string, code: ErrorCode): ErrorCode | null {
    if (REVOKED.has(code)) this.#revoke(hold);
    else if (TRANSIENT_ERRORS.has(code)) {
      this.#retry(hold, RETRY_MS);
      return null;
    } else {
      this.#log.warn(
        code,
        { code, topic },
        "a presence was refused; the node tries again for as long as the client is connected",
      );
      this.#retry(hold, code === "upgrade_pending" ? RETRY_MS : REFUSED_RETRY_MS);
    }
    return code;
  }

  #retry(hold: number, pauseMs: number): void {
    if (this.#isStopped) return;
    const holds = this.#retries.get(pauseMs)?.holds ?? new Set<number>();
    if (!this.#retries.has(pauseMs)) {
      const cancel = this.#options.clock.after(pauseMs, () => {
        this.#retries.delete(pauseMs);
        for (const one of holds) this.#submit(one);
      });
      this.#retries.set(pauseMs, { holds, cancel });
    }
    holds.add(hold);
  }
}
