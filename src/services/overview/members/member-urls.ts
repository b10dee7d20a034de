/**
 * Remembers where each member serves its dashboard. A page links to the other members when they may no longer
 * respond to this one, so the last address that each has reported is kept.
 */

/** Matches the host of a URL that listens on all interfaces. */
const WILDCARD_HOST = /(?<=\/\/)(?:0\.0\.0\.0|\[::\]|::)(?=:\d+$)/;

export class MemberUrls {
  readonly #known = new Map<string, string>();

  /**
   * Returns a member's base URL, if it has ever reported one. `listening` is its current report. If it listens
   * on all interfaces, the host comes from `peer`, the `host:port` at which the other members reach it.
   */
  of(id: string, peer: string | null, listening: string | undefined): string | undefined {
    if (listening !== undefined) this.#known.set(id, listening);
    const url = this.#known.get(id);
    if (url === undefined || !WILDCARD_HOST.test(url)) return url;
    return peer === null ? undefined : url.replace(WILDCARD_HOST, () => peer.replace(/:\d+$/, ""));
  }
}
