/** Protects the node from foreign web pages, with allow-lists for `Origin` and `Host`. */
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { limits } from "../../../base/limits/limits.js";
import { type CertificatePair, isCertified } from "../../../services/security/certificate-files.js";
import type { ServedCertificate } from "../../../services/security/served-certificate.js";
import { OMITTED_HEADER, PropertyHeader } from "../message/properties.js";
import type { RequestHead } from "./request-head.js";
import { isTicketAddress, publicOrigin } from "./ticket-address.js";
import { UNKNOWN_PARAMETERS_HEADER } from "./unknown-parameters.js";
import { WARNING_HEADER } from "./warnings.js";

/** Response headers that a page may read. */
const EXPOSED = [
  ...["Accept-Encoding", "Allow", "ETag", "Idempotent-Replayed", "Jangada-Position"],
  ...[
    "Jangada-Skipped",
    "Jangada-Topic",
    "Link",
    "Location",
    "Retry-After",
    UNKNOWN_PARAMETERS_HEADER,
    WARNING_HEADER,
  ],
  OMITTED_HEADER,
  ...Object.values(PropertyHeader),
].join(", ");
/** The request headers that this API uses; sent when a preflight has no valid list. */
const KNOWN = [
  ...["Accept", "Authorization", "Content-Encoding", "Content-Type", "Idempotency-Key", "Last-Event-ID"],
  ...["If-Match", "If-None-Match", "traceparent", "tracestate"],
  ...Object.values(PropertyHeader),
].join(", ");
/** Names of headers (RFC 9110, 5.6.2) with commas between them. */
const HEADER_NAMES = /^[\w!#$%&'*+.^`|~-]+(?:[ \t]*,[ \t]*[\w!#$%&'*+.^`|~-]+)*$/;
const PREFLIGHT_MAX_AGE_SECONDS = 600;

export type CorsHeaders = Readonly<Record<string, string>>;

/** The origins that may call (Fetch standard, CORS protocol); none by default. */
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
   * As `headersFor`, but a page of any origin may read the answer to a ticket. Credentials are allowed because some
   * libraries always ask for them; the answer never depends on them.
   */
  headersOf(request: RequestHead): CorsHeaders {
    const { origin } = request.headers;
    if (origin === undefined || !isTicketAddress(request)) return this.headersFor(origin);
    return {
      "Access-Control-Allow-Origin": origin,
      "Access-Control-Allow-Credentials": "true",
      "Access-Control-Expose-Headers": EXPOSED,
      Vary: "Origin",
    };
  }

  /**
   * Headers for a preflight response. An allowed page may send any header, because libraries add their own and unknown
   * ones are ignored.
   */
  preflightHeaders(request: RequestHead, methods: string): CorsHeaders {
    const headers = this.headersOf(request);
    if (headers["Access-Control-Allow-Origin"] === undefined) return headers;
    const asked = request.headers["access-control-request-headers"] ?? "";
    const isLocal = request.headers["access-control-request-private-network"] === "true";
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

/** An address, or the last two labels of a name. Without the list of public suffixes, `a.co.uk` and `b.co.uk` pass for one site. */
function siteOf(origin: string): string {
  const name = nameIn(WEB_ORIGIN.exec(origin)?.[1] ?? origin);
  return isIP(name) === 0 ? name.split(".").slice(-2).join(".") : name;
}

/** Whether a page of another site asks, whose browser keeps `SameSite` cookies back. Browsers say so only over TLS and to loopback. */
export function isCrossSite(request: IncomingMessage): boolean {
  const { origin, "sec-fetch-site": site } = request.headers;
  if (origin === undefined) return false;
  return site === undefined ? siteOf(origin) !== siteOf(publicOrigin(request)) : site === "cross-site";
}

/** Names of the loopback address in common hosts files. */
const LOOPBACK_NAMES = ["localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"];

/** Only web origins name a host; the origins of apps (`capacitor://localhost`) do not. */
const WEB_ORIGIN = /^https?:\/\/(.*)$/;

/** `[::1]:8080` is `::1`, `Broker.example.:8080` is `broker.example`. */
function nameIn(host: string): string {
  const name = host
    .replace(/:[\d*]*$/, "")
    .replace(/\.$/, "")
    .toLowerCase();
  return name.startsWith("[") && name.endsWith("]") ? name.slice(1, -1) : name;
}

/**
 * The names that the node answers to. With DNS rebinding a browser takes the node for an attacker's server, and only
 * `Host` reveals it. Addresses, `localhost` and the machine's own name cannot be rebound.
 */
export class HostNames {
  readonly #names: Patterns;
  readonly #any: boolean;
  readonly #certificate: ServedCertificate | undefined;
  #pair: CertificatePair | undefined;
  /** Caches accepted `Host` values. */
  readonly #right = new Set<string>();

  /**
   * Accepts the configured names, the hosts of allowed origins, the machine's name and the names in the current
   * certificate. A `*` in either list accepts every name.
   */
  constructor(
    names: readonly string[],
    origins: readonly string[],
    machineName: string,
    certificate?: ServedCertificate,
  ) {
    this.#certificate = certificate;
    this.#any = names.includes("*") || origins.includes("*");
    const hosts = this.#any
      ? []
      : [...names, ...origins.flatMap((origin) => WEB_ORIGIN.exec(origin)?.[1] ?? [])];
    this.#names = new Patterns([...LOOPBACK_NAMES, machineName, ...hosts].map(nameIn));
  }

  /** Whether a request with this `Host` header is for this node. No browser leaves it out or empty; health checkers do. */
  has(host: string | undefined): boolean {
    const pair = this.#certificate?.pair();
    if (pair !== this.#pair) this.#right.clear();
    this.#pair = pair;
    if (this.#any || host === undefined || host === "" || this.#right.has(host)) return true;
    const name = nameIn(host);
    const isRight = isIP(name) !== 0 || name.endsWith(".localhost") || this.#names.has(name);
    if (!isRight && !(pair !== undefined && isCertified(pair, name))) return false;
    if (this.#right.size >= limits.hostsRememberedMax) this.#right.clear();
    this.#right.add(host);
    return true;
  }
}

/** A `*` matches only within the host. */
const ANY_NAMES = "[^/:]*";
/** Optional, because origins omit the default port. */
const ANY_PORT = "(?::\\d+)?";

function patternOf(written: string): RegExp {
  const escaped = written.replace(/[.+?^${}()|[\]\\]/g, "\\$&");
  return new RegExp(`^${escaped.replace(/:\*$/, ANY_PORT).replace(/\*/, ANY_NAMES)}$`);
}

/** Hosts or origins, where `*` stands for any labels of a host and `:*` for any port. */
class Patterns {
  readonly #exact: ReadonlySet<string>;
  readonly #patterns: readonly RegExp[];

  constructor(written: readonly string[]) {
    this.#exact = new Set(written);
    this.#patterns = written.filter((one) => one.includes("*")).map(patternOf);
  }

  has(text: string): boolean {
    return this.#exact.has(text) || this.#patterns.some((pattern) => pattern.test(text));
  }
}
