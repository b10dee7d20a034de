/**
 * Remote procedure calls (RPCs) between nodes, such as requests to the leader and snapshot downloads. Every
 * call has a timeout, because a request or response can be lost without any error.
 */
import { asError } from "../common/errors.ts";
import { ClusterError, type ClusterErrorCode } from "./base/errors.ts";
import type { GroupId, NodeId } from "./base/types.ts";
import type { CallParams, PeerFrame, RequestFrame, ResponseFrame } from "./transport/transport.ts";

/** A peer's response to an RPC. The caller may retain `bytes` without copying it. */
export interface CallResponse {
  readonly params: CallParams;
  readonly bytes: Uint8Array;
}

/**
 * Handles the requests for one RPC method. A thrown `ClusterError` is sent to the caller with its code, and
 * any other error as `call_failed`.
 */
export type CallHandler = (from: NodeId, params: CallParams) => Promise<Partial<CallResponse>>;

export interface CallsOptions {
  readonly group: GroupId;
  readonly send: (to: NodeId, frame: PeerFrame) => void;
  /**
   * The initial value of the counter that assigns RPC ids. It differs at each startup, so that a late
   * response to a request from before a restart is not matched to a new request.
   */
  readonly lastCall: number;
  /** Runs a task after the delay; returns a function that cancels it. */
  readonly after: (delayMs: number, task: () => void) => () => void;
}

interface PendingCall {
  readonly to: NodeId;
  readonly method: string;
  readonly settle: (outcome: CallResponse | ClusterError) => void;
}

/**
 * The error codes that are passed on unchanged when a peer answers an RPC with an error. Any other code is
 * replaced by `call_failed`, and only the error's text is kept.
 */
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

/** The maximum number of calls awaiting a response, across all peers. Further calls are rejected. */
const WAITING_MAX = 10_000;
const NOTHING: CallResponse = { params: {}, bytes: new Uint8Array(0) };

/**
 * The upper bound of the random number at which a node starts counting its RPC ids. A random start keeps a
 * late response from before a restart from matching a new request.
 */
export const FIRST_CALL_MAX = 2 ** 40;

export class Calls {
  readonly #options: CallsOptions;
  readonly #handlers = new Map<string, CallHandler>();
  readonly #waiting = new Map<number, PendingCall>();
  #last: number;
  #isStopped = false;

  constructor(options: CallsOptions) {
    this.#options = options;
    this.#last = options.lastCall;
  }

  handle(method: string, handler: CallHandler): void {
    this.#handlers.set(method, handler);
  }

  /**
   * Calls `method` on a peer and resolves to its response. Rejects with `call_timeout`, `shutdown`, or the
   * error of the peer's handler.
   */
  call(
    to: NodeId,
    method: string,
    params: CallParams,
    options: { readonly timeoutMs: number; readonly isBulk?: boolean },
  ): Promise<CallResponse> {
    return new Promise((resolve, reject) => {
      if (this.#isStopped) return reject(stopped());
      if (this.#waiting.size >= WAITING_MAX) {
        return reject(new ClusterError("call_failed", "too many calls to peers are awaiting a response"));
      }
      this.#last += 1;
      const call = this.#last;
      const cancel = this.#options.after(options.timeoutMs, () => {
        this.#settle(
          call,
          new ClusterError("call_timeout", `node ${to} did not respond to ${method} in time`),
        );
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

  /**
   * Fails the pending RPCs of `method` to the peer `to` with `call_timeout`, without waiting for their
   * timeouts. Used when their responses are no longer needed.
   */
  giveUp(to: NodeId, method: string): void {
    for (const [call, waiting] of this.#waiting) {
      if (waiting.to === to && waiting.method === method)
        this.#settle(
          call,
          new ClusterError(
            "call_timeout",
            `this node no longer waits for node ${to} to respond to ${method}`,
          ),
        );
    }
  }

  receive(from: NodeId, frame: RequestFrame | ResponseFrame): void {
    if (this.#isStopped) return;
    if (frame.kind === "request") {
      void this.#respond(from, frame);
      return;
    }
    // Accept a response only from the peer that the request was sent to.
    if (this.#waiting.get(frame.call)?.to !== from) return;
    const { error, params, bytes } = frame;
    this.#settle(frame.call, error === null ? { params, bytes } : errorOf(error));
  }

  /**
   * Stops sending and handling RPCs. Those that are still awaiting a response fail with the error code
   * `shutdown`.
   */
  stop(): void {
    this.#isStopped = true;
    for (const call of [...this.#waiting.keys()]) this.#settle(call, stopped());
  }

  #settle(call: number, outcome: CallResponse | ClusterError): void {
    const waiting = this.#waiting.get(call);
    this.#waiting.delete(call);
    waiting?.settle(outcome);
  }

  async #respond(from: NodeId, { call, method, params, isBulk }: RequestFrame): Promise<void> {
    const { group, send } = this.#options;
    const reply = (response: CallResponse, error: ResponseFrame["error"]): void => {
      if (!this.#isStopped) send(from, { kind: "response", group, call, isBulk, error, ...response });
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

/** Resolves after `delayMs`. Uses the timer function `after`, so that the simulator can control time. */
export function pause(
  after: (delayMs: number, task: () => void) => () => void,
  delayMs: number,
): Promise<void> {
  return new Promise((resolve) => {
    after(delayMs, resolve);
  });
}
