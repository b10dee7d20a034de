/** Requests to peers, each with a deadline: operations of the leader, and snapshot bytes. Only the deadline reveals a lost frame. */
import { asError } from "../common/errors.js";
import { ClusterError, type ClusterErrorCode } from "./base/errors.js";
import type { GroupId, NodeId } from "./base/types.js";
import type { CallParams, PeerFrame, RequestFrame, ResponseFrame } from "./transport/transport.js";

/** The caller may keep the view `bytes`. */
export interface CallAnswer {
  readonly params: CallParams;
  readonly bytes: Uint8Array;
}

/** Answers one method. A thrown `ClusterError` is sent back with its code, any other error as `call_failed`. */
export type CallHandler = (from: NodeId, params: CallParams) => Promise<Partial<CallAnswer>>;

export interface CallsOptions {
  readonly group: GroupId;
  readonly send: (to: NodeId, frame: PeerFrame) => void;
  /** Calls are numbered from here. Differs at each start, so that a late answer to an earlier process matches no call. */
  readonly lastCall: number;
  /** Runs a task after the delay; returns a function that cancels it. */
  readonly after: (delayMs: number, task: () => void) => () => void;
}

interface Waiting {
  readonly to: NodeId;
  readonly method: string;
  readonly settle: (outcome: CallAnswer | ClusterError) => void;
}

/** Error codes that the caller sees unchanged; the others become `call_failed` with the peer's text. */
const SHARED_CODES: readonly ClusterErrorCode[] = [
  "no_leader",
  "member_unknown",
  "member_exists",
  "member_removed",
  "change_pending",
  "quorum_at_risk",
  "transfer_failed",
  "snapshot_corrupt",
];

/** Calls that wait for an answer, in all: more are refused. */
const WAITING_MAX = 10_000;
const NOTHING: CallAnswer = { params: {}, bytes: new Uint8Array(0) };

/** Call numbers start at a random value below this. */
export const FIRST_CALL_MAX = 2 ** 40;

export class Calls {
  readonly #options: CallsOptions;
  readonly #handlers = new Map<string, CallHandler>();
  readonly #waiting = new Map<number, Waiting>();
  #last: number;
  #isStopped = false;

  constructor(options: CallsOptions) {
    this.#options = options;
    this.#last = options.lastCall;
  }

  handle(method: string, handler: CallHandler): void {
    this.#handlers.set(method, handler);
  }

  /** Asks a peer. Rejects with `call_timeout`, `shutdown`, or the error of the peer's handler. */
  call(
    to: NodeId,
    method: string,
    params: CallParams,
    options: { readonly timeoutMs: number; readonly isBulk?: boolean },
  ): Promise<CallAnswer> {
    return new Promise((resolve, reject) => {
      if (this.#isStopped) return reject(stopped());
      if (this.#waiting.size >= WAITING_MAX) {
        return reject(new ClusterError("call_failed", "too many calls to peers wait for their answers"));
      }
      this.#last += 1;
      const call = this.#last;
      const cancel = this.#options.after(options.timeoutMs, () => {
        this.#settle(call, new ClusterError("call_timeout", `node ${to} did not answer ${method} in time`));
      });
      this.#waiting.set(call, {
        to,
        method,
        settle: (outcome) => {
          cancel();
          if (outcome instanceof ClusterError) reject(outcome);
          else resolve(outcome);
        },
      });
      const { group } = this.#options;
      this.#options.send(to, {
        kind: "request",
        group,
        call,
        method,
        params,
        isBulk: options.isBulk ?? false,
      });
    });
  }

  /** Fails the open calls of `method` to a peer with `call_timeout` at once. */
  giveUp(to: NodeId, method: string): void {
    for (const [call, waiting] of this.#waiting) {
      if (waiting.to === to && waiting.method === method)
        this.#settle(call, new ClusterError("call_timeout", `node ${to} is gone, and was asked ${method}`));
    }
  }

  receive(from: NodeId, frame: RequestFrame | ResponseFrame): void {
    if (this.#isStopped) return;
    if (frame.kind === "request") {
      void this.#answer(from, frame);
      return;
    }
    // An answer counts only from the peer that was asked.
    if (this.#waiting.get(frame.call)?.to !== from) return;
    const { error, params, bytes } = frame;
    this.#settle(frame.call, error === null ? { params, bytes } : errorOf(error));
  }

  /** Rejects the open calls with `shutdown`; later requests are neither sent nor answered. */
  stop(): void {
    this.#isStopped = true;
    for (const call of [...this.#waiting.keys()]) this.#settle(call, stopped());
  }

  #settle(call: number, outcome: CallAnswer | ClusterError): void {
    const waiting = this.#waiting.get(call);
    this.#waiting.delete(call);
    waiting?.settle(outcome);
  }

  async #answer(from: NodeId, { call, method, params, isBulk }: RequestFrame): Promise<void> {
    const { group, send } = this.#options;
    const reply = (answer: CallAnswer, error: ResponseFrame["error"]): void => {
      if (!this.#isStopped) send(from, { kind: "response", group, call, isBulk, error, ...answer });
    };
    const handler = this.#handlers.get(method);
    if (handler === undefined) {
      return reply(NOTHING, { code: "call_failed", text: `this release knows no call ${method}` });
    }
    try {
      reply({ ...NOTHING, ...(await handler(from, params)) }, null);
    } catch (error) {
      const code = error instanceof ClusterError ? error.code : "call_failed";
      reply(NOTHING, { code, text: asError(error).message });
    }
  }
}

function stopped(): ClusterError {
  return new ClusterError("shutdown", "the node is stopping");
}

function errorOf({ code, text }: { readonly code: string; readonly text: string }): ClusterError {
  return new ClusterError(SHARED_CODES.find((known) => known === code) ?? "call_failed", text);
}

/** Waits on the caller's clock, so that the simulator controls the time. */
export function pause(
  after: (delayMs: number, task: () => void) => () => void,
  delayMs: number,
): Promise<void> {
  return new Promise((resolve) => {
    after(delayMs, resolve);
  });
}
