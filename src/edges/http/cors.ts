/**
 * Which web pages may call (Fetch standard, CORS protocol): an allow-list of origins, empty by default. A page that is not on it
 * gets no header and so, from its browser, nothing.
 */
import type { IncomingHttpHeaders } from "node:http";
import { Patterns } from "./patterns.js";
import { PropertyHeader } from "./properties.js";

/** Response headers that a page may read. */
const EXPOSED = [
  ...["Accept-Encoding", "Allow", "ETag", "Idempotent-Replayed", "Jangada-Position"],
  ...["Link", "Location", "Retry-After"],
  ...Object.values(PropertyHeader),
].join(", ");
/** The request headers that this API uses; sent when a preflight has no valid list. */
const KNOWN = [
  ...["Accept", "Authorization", "Content-Encoding", "Content-Type", "Idempotency-Key", "Last-Event-ID"],
  ...Object.values(PropertyHeader),
].join(", ");
/** Names of headers (RFC 9110, 5.6.2) with commas between them. */
const HEADER_NAMES = /^[\w!#$%&'*+.^`|~-]+(?:[ \t]*,[ \t]*[\w!#$%&'*+.^`|~-]+)*$/;
const PREFLIGHT_MAX_AGE_SECONDS = 600;

export type CorsHeaders = Readonly<Record<string, string>>;

export class Cors {
  readonly #origins: Patterns;
  readonly #any: boolean;
  /** Headers for origins that are not listed. `Vary` keeps caches from serving them to a listed one. */
  readonly #unnamed: CorsHeaders;

  /** Takes the allowed origins (`https://a.example`, `https://*.example.org`); `*` allows any. */
  constructor(origins: readonly string[]) {
    const named = origins.filter((origin) => origin !== "*");
    this.#origins = new Patterns(named);
    this.#any = origins.includes("*");
    this.#unnamed = Object.freeze({
      ...(this.#any ? { "Access-Control-Allow-Origin": "*", "Access-Control-Expose-Headers": EXPOSED } : {}),
      ...(named.length > 0 ? { Vary: "Origin" } : {}),
    });
  }

  /**
   * Whether the request comes from a web page that may not change anything. A page can send a simple POST or open a
   * WebSocket without a preflight; CORS only hides the response. Programs send no `Origin`. An <img> sends none either,
   * but `Sec-Fetch-Site` reveals it (Fetch Metadata). "same-origin" is trusted even if a proxy rewrote `Host`: browsers
   * send it only over TLS and to loopback, where DNS rebinding is impossible.
   */
  isForeignPage(headers: IncomingHttpHeaders): boolean {
    return !this.#any && this.#isUnnamedPage(headers);
  }

  /** Whether the cookie or the client certificate of a request counts: not for a page that only `*` admits, nor for a sandbox, which any site can make. */
  takesCookies(headers: IncomingHttpHeaders): boolean {
    if (headers.origin === "null") return headers["sec-fetch-site"] === "same-origin";
    return !this.#isUnnamedPage(headers);
  }

  #isUnnamedPage({ origin, host, "sec-fetch-site": site }: IncomingHttpHeaders): boolean {
    if (site === "same-origin") return false;
    if (origin === undefined) return site === "cross-site" || site === "same-site";
    if (this.#origins.has(origin)) return false;
    return host === undefined || (origin !== `http://${host}` && origin !== `https://${host}`);
  }

  /** Headers for the answer to a request from `origin` (`undefined`: from no page). */
  headersFor(origin: string | undefined): CorsHeaders {
    if (origin === undefined || !this.#origins.has(origin)) return this.#unnamed;
    return {
      "Access-Control-Allow-Origin": origin,
      // Sandboxed pages of any site have the origin "null".
      ...(origin === "null" ? {} : { "Access-Control-Allow-Credentials": "true" }),
      "Access-Control-Expose-Headers": EXPOSED,
      Vary: "Origin",
    };
  }

  /**
   * Headers for a preflight response. An allowed page may send any header, because libraries add their own and unknown
   * ones are ignored.
   */
  preflightHeaders(request: IncomingHttpHeaders, methods: string): CorsHeaders {
    const headers = this.headersFor(request.origin);
    if (headers["Access-Control-Allow-Origin"] === undefined) return headers;
    const asked = request["access-control-request-headers"] ?? "";
    const isLocal = request["access-control-request-private-network"] === "true";
    return {
      ...headers,
      "Access-Control-Allow-Methods": methods,
      "Access-Control-Allow-Headers": HEADER_NAMES.test(asked) ? asked : KNOWN,
      "Access-Control-Max-Age": String(PREFLIGHT_MAX_AGE_SECONDS),
      // A page from the internet that calls a node of the home network (Private Network Access, 3.1.2).
      ...(isLocal ? { "Access-Control-Allow-Private-Network": "true" } : {}),
      Vary: "Origin, Access-Control-Request-Headers, Access-Control-Request-Private-Network",
    };
  }
}
