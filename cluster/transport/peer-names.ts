/**
 * Resolves the host names of Raft peers. Each name has at most one DNS lookup in progress, and other callers
 * get the name's previous result meanwhile.
 *
 * The system runs only a few lookups at a time, and an unanswered one takes many seconds. Repeated lookups of
 * one bad name could otherwise block all others, and cut this node off from healthy peers.
 */
import { systemCode } from "../../common/errors.ts";
import type { HostAddresses, PeerNameResolver } from "./peer-sockets.ts";

export class PeerNames {
  readonly #resolve: PeerNameResolver;
  readonly #underWay = new Map<string, Promise<HostAddresses>>();
  readonly #lastResults = new Map<string, HostAddresses>();

  constructor(resolve: PeerNameResolver) {
    this.#resolve = resolve;
  }

  /**
   * Resolves a host name, falling back to the previous result after a temporary DNS failure. Rejects if the
   * name does not exist, or if there is no previous result to fall back to.
   */
  readonly addressesOf: PeerNameResolver = async (name) => {
    const underWay = this.#underWay.get(name);
    if (underWay !== undefined) return this.#lastResults.get(name) ?? underWay;
    const result = this.#lookUp(name);
    this.#underWay.set(name, result);
    try {
      return await result;
    } finally {
      this.#underWay.delete(name);
    }
  };

  async #lookUp(name: string): Promise<HostAddresses> {
    try {
      const addresses = await this.#resolve(name);
      this.#lastResults.set(name, addresses);
      return addresses;
    } catch (error) {
      const last = isTemporaryDnsFailure(error) ? this.#lastResults.get(name) : undefined;
      if (last === undefined) throw error;
      return last;
    }
  }
}

/** Returns whether `error` is a temporary DNS failure, as opposed to an unknown name. */
function isTemporaryDnsFailure(error: unknown): boolean {
  return systemCode(error) === "EAI_AGAIN";
}
