/**
 * Tells the cluster which of this process's clients are to be shown as present on a topic. Presence is shown
 * by a retained message that lasts as long as the client's connection.
 *
 * Each connect and disconnect is retried until it is committed, so clients can come and go while the cluster
 * has no leader.
 */
import { RateLimitedLog } from "../../common/rate-limited-log.ts";
import type { Identity } from "../base/access/model.ts";
import type { ErrorCode } from "../base/errors.ts";
import type { Cancel, Clock } from "../base/runtime/clock.ts";
import type { Logger } from "../base/runtime/logger.ts";
import type { NodeBroker } from "../replica/broker.ts";
import { holdId, PresenceInfo, type PresenceInfoOptions } from "./presence-info.ts";

export interface PresenceRequest {
  readonly topic: string;
  readonly info: string | null;
  /** How long the client is still shown as present on `topic` after this connection closes. */
  readonly graceMs: number;
  /** Whether `info` is shown at once, although another open connection has the `info` that is shown now. */
  readonly replacesInfo?: boolean;
}

export interface HoldRequest extends PresenceRequest {
  /** The client's identity. The protocol server has already checked its permission to write to the topic. */
  readonly identity: Identity;
  /** The MQTT client id, which is substituted for `%c` in grants, or "" for an SSE stream. */
  readonly clientId: string;
  /**
   * Called when the client is no longer shown as present because it lost permission to write to the topic.
   * The MQTT or HTTP server must then close the connection. Never called before `hold` has returned.
   */
  readonly ended: () => void;
}

export interface Hold {
  /**
   * The result of the first attempt to show the client as present on its topic. It is an error code, such as
   * `memory_full`, if the cluster rejected that. It is `null` on success, or if the cluster has no leader or
   * is slow. Failed attempts are retried until `release` is called or the client loses its permission.
   */
  readonly refusal: Promise<ErrorCode | null>;
  /** Stops counting this connection as present on its topic. Safe to call more than once. */
  release(): void;
}

export interface PresenceServiceOptions {
  readonly broker: PresenceInfoOptions["broker"] & Pick<NodeBroker, "listenToAccess">;
  readonly autoCreate: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

const RETRY_MS = 250;
/**
 * The retry delay when the cluster has no capacity to record that a client is present. It is long because
 * that condition persists and may affect thousands of connections.
 */
const REFUSED_RETRY_MS = 5_000;
/**
 * How long a connecting client waits for the cluster to confirm that it is shown as present (online) on its
 * topic. After that, the connection goes ahead without an error, and the attempt continues in the background.
 */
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
  readonly #info: PresenceInfo;
  readonly #held = new Map<number, HoldRequest>();
  /**
   * The ids of the client connections that this process has not yet proposed to Raft as "online", for example
   * during an outage. If such a connection closes, there is no need to propose "offline", so useless commands
   * do not pile up.
   */
  readonly #unproposed = new Set<number>();
  /**
   * The client connections whose online or offline status must be sent to the cluster again, grouped by retry
   * delay in milliseconds. Each group has the connections' ids (`holds`) and one timer, which `cancel` stops.
   */
  readonly #retries = new Map<number, { readonly holds: Set<number>; readonly cancel: Cancel }>();
  /** The ids of closed connections whose token was revoked, until the cluster has ended their presences. */
  readonly #withoutGrace = new Set<number>();
  #lastSerial = 0;
  #isStopped = false;

  constructor(options: PresenceServiceOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
    this.#info = new PresenceInfo({ ...options, holdAgain: (hold) => this.#submit(hold) });
    options.broker.listenToAccess((isTouched) => {
      for (const [hold, request] of this.#held)
        if (isTouched(request.identity) && !this.#mayHold(request)) this.#revoke(hold);
    });
  }

  /** The number of this process's connections that have asked to be shown as present on a topic. */
  get size(): number {
    return this.#held.size;
  }

  hold(request: HoldRequest): Hold {
    this.#lastSerial += 1;
    const hold = holdId(this.#lastSerial, request.info);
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
   * Tells the cluster again which of this process's clients are present (online). Call this after the cluster
   * has wrongly declared this process down, which marks all its clients as gone. Also call it after
   * installing a snapshot, because the skipped log entries may have contained such a declaration.
   */
  holdAgain(): void {
    for (const hold of this.#held.keys()) this.#submit(hold);
  }

  stop(): void {
    this.#isStopped = true;
    this.#info.stop();
    for (const { cancel } of this.#retries.values()) cancel();
  }

  #mayHold({ identity, clientId, topic }: HoldRequest): boolean {
    const { access } = this.#options.broker.state;
    return access.admits(identity) && access.permissionsOf(identity, clientId).mayWrite(topic, clientId);
  }

  #release(hold: number): HoldRequest | undefined {
    const request = this.#held.get(hold);
    if (request === undefined) return undefined;
    this.#held.delete(hold);
    this.#info.forget(hold);
    if (this.#unproposed.delete(hold)) for (const { holds } of this.#retries.values()) holds.delete(hold);
    else {
      if (this.#options.broker.state.access.isRevoked(request.identity)) this.#withoutGrace.add(hold);
      this.#submit(hold);
    }
    return request;
  }

  #revoke(hold: number): void {
    this.#release(hold)?.ended();
  }

  /**
   * Tells the cluster whether a client is now online or offline. `hold` is the id under which the client is
   * registered with this service. `told` receives the error if the cluster refuses to show it as online.
   *
   * There is no need to wait for an earlier call. A node's commands are applied in order, so the latest
   * status wins.
   */
  #submit(hold: number, told: (refusal: ErrorCode | null) => void = () => undefined): void {
    const { broker, autoCreate } = this.#options;
    const request = this.#held.get(hold);
    if (request === undefined) {
      const kind = this.#withoutGrace.has(hold) ? "end-presence" : "release-presence";
      broker.submit({ kind, hold }, (result) => {
        if (result.kind === "failed") this.#retry(hold, RETRY_MS);
        else this.#withoutGrace.delete(hold);
      });
      return;
    }
    const { topic, info, graceMs, clientId, identity, replacesInfo = false } = request;
    const wasUnproposed = this.#unproposed.delete(hold);
    let isRefusedAtOnce = false;
    broker.submit(
      { kind: "hold-presence", hold, topic, info, graceMs, clientId, autoCreate },
      (result) => {
        isRefusedAtOnce = result.kind === "failed";
        const isWatched = (info !== null || replacesInfo) && this.#held.has(hold) && !this.#isStopped;
        if (result.kind !== "failed" && isWatched) {
          this.#info.watch(hold, { topic, info, identity, clientId, replacesInfo });
          // A repeated hold must not undo a later change by another connection.
          this.#held.set(hold, { ...request, replacesInfo: false });
        }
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
      this.#retry(hold, REFUSED_RETRY_MS);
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
