/**
 * Finds the intermediate CAs above a client certificate, so that revoking one of them ends its clients.
 *
 * Node does not tell which chain OpenSSL has verified. It reports what the client has sent, so every signature is
 * checked again here. A resumed TLS session has only the client's own certificate, so the intermediates that clients
 * have sent are remembered.
 */
import { X509Certificate } from "node:crypto";
import { hasIssued, isRoot } from "./authorities.ts";

/** The CAs that a node's processes know, as PEM. */
export interface KnownAuthorities {
  /** All certificates in `--tls-client-ca`. */
  readonly listed: readonly string[];
  /** The verified intermediates that clients have sent, newest first. */
  readonly learned: readonly string[];
}

const LEARNED_MAX = 256;
/** The maximum number of certificates that are considered of those that one client sends. */
const SENT_MAX = 10;

export class ClientChains {
  /** Called with an intermediate CA that this process has not known before. */
  onLearned: (pem: string) => void = () => undefined;
  #listed: readonly X509Certificate[] = [];
  #learned: readonly X509Certificate[] = [];

  get known(): KnownAuthorities {
    return { listed: this.#listed.map(String), learned: this.#learned.map(String) };
  }

  /** Takes over the known CAs. Those that were learned are kept, unless the listed ones have changed. */
  update({ listed, learned }: KnownAuthorities): void {
    if (listed.join() !== this.#listed.join()) {
      this.#listed = listed.map((pem) => new X509Certificate(pem));
      this.#learned = [];
    }
    const own = new Set(this.#learned.map(String));
    const added = learned.filter((pem) => !own.has(pem)).map((pem) => new X509Certificate(pem));
    this.#learned = [...added, ...this.#learned].slice(0, LEARNED_MAX);
  }

  /** Remembers an intermediate CA that this or another process of the node has verified. */
  learn(authority: X509Certificate): void {
    if (this.#learned.some(({ raw }) => raw.equals(authority.raw))) return;
    this.#learned = [authority, ...this.#learned].slice(0, LEARNED_MAX);
    this.onLearned(String(authority));
  }

  /**
   * Returns the intermediate CAs above a certificate, lowest first, or `null` if no known chain leads to a listed CA.
   * `sent` returns the other certificates that the client has sent, and is called only if they are needed.
   */
  above(
    leaf: X509Certificate,
    sent: () => readonly X509Certificate[],
    nowMs: number,
  ): X509Certificate[] | null {
    if (this.#listed.some(({ raw }) => raw.equals(leaf.raw))) return [];
    const chain: X509Certificate[] = [];
    let others: readonly X509Certificate[] | undefined;
    for (let below = leaf; chain.length <= SENT_MAX;) {
      const listed = this.#listedAbove(below, nowMs);
      if (listed.length > 0) {
        for (const authority of chain) this.learn(authority);
        return [...chain, ...listed].filter((one) => !isRoot(one) || chain.includes(one));
      }
      others ??= [...sent().slice(0, SENT_MAX), ...this.#learned];
      const next = others.find(
        (one) => !chain.includes(one) && isValid(one, nowMs) && one.ca && hasIssued(one, below),
      );
      if (next === undefined) return null;
      chain.push(next);
      below = next;
    }
    return null;
  }

  /** Returns the chain of listed CAs above a certificate. Of two certificates of one CA, it prefers a valid one. */
  #listedAbove(certificate: X509Certificate, nowMs: number): X509Certificate[] {
    const chain: X509Certificate[] = [];
    for (let below = certificate; chain.length === 0 || !isRoot(below);) {
      const issuers = this.#listed.filter((one) => !chain.includes(one) && hasIssued(one, below));
      const next = issuers.find((one) => isValid(one, nowMs)) ?? issuers[0];
      if (next === undefined) break;
      chain.push(next);
      below = next;
    }
    return chain;
  }
}

function isValid({ validFrom, validTo }: X509Certificate, nowMs: number): boolean {
  return Date.parse(validFrom) <= nowMs && nowMs < Date.parse(validTo);
}
