/**
 * Sends monitoring RPCs to a member, through another member if the direct link is broken. Without the relay,
 * the two ends of a broken link would each conclude that the other is down.
 */
import { ClusterError } from "./base/errors.ts";
import type { NodeId } from "./base/types.ts";
import type { CallResponse, Calls } from "./calls.ts";
import { objectFields } from "./log/snapshot-meta.ts";
import { type CallParams, isConnected, type PeerView } from "./transport/transport.ts";

const METHOD = "relay";
/** How much longer a relayed call may take than a direct one, because the relay waits for the member too. */
const RELAY_MS = 500;

interface CallOptions {
  readonly timeoutMs: number;
  readonly isBulk: boolean;
}

export class RelayedCalls {
  readonly #calls: Calls;
  readonly #peers: () => readonly PeerView[];

  constructor(calls: Calls, peers: () => readonly PeerView[]) {
    this.#calls = calls;
    this.#peers = peers;
    calls.handle(METHOD, async (_from, { to, method, params, timeoutMs, isBulk }) => {
      if (!this.#connected(isBulk === true).includes(String(to))) throw unreachable(String(to));
      const options = { timeoutMs: Number(timeoutMs), isBulk: isBulk === true };
      return await calls.call(String(to), String(method), objectFields(params), options);
    });
  }

  /**
   * Calls `method` on the member `to`, whose handler cannot tell who the caller is. Rejects like `Calls.call`,
   * and with `call_timeout` if no other member can deliver the call either.
   */
  call(to: NodeId, method: string, params: CallParams, options: CallOptions): Promise<CallResponse> {
    const connected = this.#connected(options.isBulk);
    if (connected.includes(to)) return this.#calls.call(to, method, params, options);
    const relayed = { to, method, params, ...options };
    const timeoutMs = options.timeoutMs + RELAY_MS;
    const attempts = connected.map((relay) =>
      this.#calls.call(relay, METHOD, relayed, { ...options, timeoutMs }),
    );
    return Promise.any(attempts).catch(() => Promise.reject(unreachable(to)));
  }

  /** Returns the members that a call can reach directly. A small call needs only the control lane. */
  #connected(isBulk: boolean): readonly NodeId[] {
    return this.#peers()
      .filter((peer) => isConnected(peer) || (!isBulk && peer.isAlive && peer.link?.isControlUp))
      .map(({ id }) => id);
  }
}

function unreachable(member: NodeId): ClusterError {
  return new ClusterError("call_timeout", `node ${member} cannot be reached`);
}
