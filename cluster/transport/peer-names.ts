/**
 * Resolves peers' host names. The system runs only a few lookups at a time, and an unanswered one blocks its slot for many
 * seconds. So each name has one lookup at a time, and the last answer serves meanwhile: dead names cannot cut this node off
 * from known peers.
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

  /** Rejects when there is no such name, or no answer and never was one. */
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

/** A temporary failure of the resolver, as opposed to an unknown name. */
function isNoAnswer(error: unknown): boolean {
  return systemCode(error) === "EAI_AGAIN";
}
