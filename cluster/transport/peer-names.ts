/**
 * Resolves peers' host names. The system runs only a few DNS lookups at a time, and one that gets no response
 * blocks its slot for many seconds. Each name therefore has at most one lookup in progress, and other callers
 * get the previous result meanwhile. This way, unresolvable names cannot cut this node off from known peers.
 */
import { systemCode } from "../../common/errors.js";
import type { HostAddresses, Resolve } from "./peer-sockets.js";

export class PeerNames {
  readonly #resolve: Resolve;
  readonly #underWay = new Map<string, Promise<HostAddresses>>();
  readonly #lastAnswers = new Map<string, HostAddresses>();

  constructor(resolve: Resolve) {
    this.#resolve = resolve;
  }

  /**
   * Resolves a host name, falling back to the previous result after a temporary DNS failure. Rejects if the
   * name does not exist, or if there is no previous result to fall back to.
   */
  readonly addressesOf: Resolve = async (name) => {
    const underWay = this.#underWay.get(name);
    if (underWay !== undefined) return this.#lastAnswers.get(name) ?? underWay;
    const answer = this.#lookUp(name);
    this.#underWay.set(name, answer);
    try {
      return await answer;
    } finally {
      this.#underWay.delete(name);
    }
  };

  async #lookUp(name: string): Promise<HostAddresses> {
    try {
      const addresses = await this.#resolve(name);
      this.#lastAnswers.set(name, addresses);
      return addresses;
    } catch (error) {
      const last = isNoAnswer(error) ? this.#lastAnswers.get(name) : undefined;
      if (last === undefined) throw error;
      return last;
    }
  }
}

/** Returns whether `error` is a temporary DNS failure, as opposed to an unknown name. */
function isNoAnswer(error: unknown): boolean {
  return systemCode(error) === "EAI_AGAIN";
}
