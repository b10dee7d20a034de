/**
 * Keeps the replicated state in step with the connections of this process that hold a presence. A protocol server says when one comes and
 * goes; this repeats each command until it is committed, so that neither needs a leader at that moment.
 */
import { RateLimitedLog } from "../../common/rate-limited-log.js";
import type { Login } from "../base/access/model.js";
import type { ErrorCode } from "../base/errors.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import type { Broker } from "../replica/broker.js";

export interface PresenceRequest {
  readonly topic: string;
  readonly info: string | null;
  /** How long the presence outlasts this connection. */
  readonly graceMs: number;
}

export interface HoldRequest extends PresenceRequest {
  /** The protocol server has checked its right to write the topic. */
  readonly login: Login;
  /** For grants with `%c`; "" for a stream. */
  readonly clientId: string;
  /** The right has ended, and the hold with it. The protocol server closes the connection. Never called before `hold` has returned. */
  readonly ended: () => void;
}

export interface Hold {
  /**
   * The outcome of the first try: `null`, or why there is no room for the presence (`memory_full` and the like). It is also `null`
   * when the cluster has no leader or is slow. Until `release`, tries go on in either case.
   */
  readonly refusal: Promise<ErrorCode | null>;
  /** May be called more than once. */
  release(): void;
}

export interface PresencesOptions {
  readonly broker: Pick<Broker, "submit" | "state" | "listenToAccess">;
  readonly autoCreate: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

const RETRY_MS = 250;
/** A refusal for lack of room lasts, and thousands of connections may have met it. */
const REFUSED_RETRY_MS = 5_000;
/** How long `Hold.refusal` waits for the first try. */
const FIRST_TRY_MS = 500;
const PASSING: ReadonlySet<ErrorCode> = new Set([
  "no_leader",
  "not_ready",
  "outcome_unknown",
  "overloaded",
  "shutting_down",
]);
const REVOKED: ReadonlySet<ErrorCode> = new Set(["login_failed", "login_required", "not_authorized"]);

export class Presences {
  readonly #options: PresencesOptions;
  readonly #log: RateLimitedLog;
  readonly #held = new Map<number, HoldRequest>();
  /**
   * Holds that this node has refused each time, and that need no release. Streams come and go all through an outage, and their
   * releases would pile up.
   */
  readonly #unproposed = new Set<number>();
  /** By pause, the numbers whose last command failed. Each is held again or released again, as it is then. */
  readonly #retries = new Map<number, { readonly holds: Set<number>; readonly cancel: Cancel }>();
  #lastHold = 0;
  #isStopped = false;

  constructor(options: PresencesOptions) {
    this.#options = options;
    this.#log = new RateLimitedLog(options.logger, options.clock);
    options.broker.listenToAccess((isTouched) => {
      for (const [hold, request] of this.#held)
        if (isTouched(request.login) && !this.#mayHold(request)) this.#revoke(hold);
    });
  }

  /** The connections of this process that hold a presence. */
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

  /** The group has released this process's holds because it took it for dead, or a snapshot may have hidden that. */
  holdAgain(): void {
    for (const hold of this.#held.keys()) this.#submit(hold);
  }

  stop(): void {
    this.#isStopped = true;
    for (const { cancel } of this.#retries.values()) cancel();
  }

  #mayHold({ login, clientId, topic }: HoldRequest): boolean {
    const { access } = this.#options.broker.state;
    return access.admits(login) && access.rightsOf(login, clientId).mayWrite(topic, clientId);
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

  /** Submits the hold if it stands, else its release. A node's commands are applied in order, so the last one decides. */
  #submit(hold: number, told: (refusal: ErrorCode | null) => void = () => undefined): void {
    const { broker, autoCreate } = this.#options;
    const request = this.#held.get(hold);
    if (request === undefined) {
      broker.submit({ kind: "release-presence", hold }, (result) => {
        // Before the upgrade nothing is held.
        if (result.kind === "failed" && result.code !== "upgrade_pending") this.#retry(hold, RETRY_MS);
      });
      return;
    }
    const { topic, info, graceMs, clientId, login } = request;
    const wasUnproposed = this.#unproposed.delete(hold);
    let isRefusedAtOnce = false;
    broker.submit(
      { kind: "hold-presence", hold, topic, info, graceMs, clientId, autoCreate },
      (result) => {
        isRefusedAtOnce = result.kind === "failed";
        told(result.kind === "failed" ? this.#failed(hold, topic, result.code) : null);
      },
      login,
    );
    if (wasUnproposed && isRefusedAtOnce && this.#held.has(hold)) this.#unproposed.add(hold);
  }

  #failed(hold: number, topic: string, code: ErrorCode): ErrorCode | null {
    if (REVOKED.has(code)) this.#revoke(hold);
    else if (PASSING.has(code)) {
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
