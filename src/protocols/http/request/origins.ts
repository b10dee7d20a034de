/** Protects the node from untrusted web pages, with allowlists for the `Origin` and `Host` headers. */
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { limits } from "../../../base/limits/limits.ts";
import { type CertificatePair, isCertified } from "../../../services/security/certificate-files.ts";
import type { ServedCertificate } from "../../../services/security/served-certificate.ts";
import { OMITTED_HEADER, PropertyHeader } from "../message/properties.ts";
import type { RequestHead } from "./request-head.ts";
import { isTicketAddress, publicOrigin } from "./ticket-address.ts";
import { UNKNOWN_PARAMETERS_HEADER } from "./unknown-parameters.ts";
import { WARNING_HEADER } from "./warnings.ts";

/** The response headers that cross-origin scripts may read (`Access-Control-Expose-Headers`). */
const EXPOSED = [
  ...["Accept-Encoding", "Allow", "ETag", "Idempotent-Replayed", "Jangada-Position"],
  ...[
    "Jangada-Scope",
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
/**
 * The request headers that this API uses. They are sent as `Access-Control-Allow-Headers` if a CORS preflight
 * has no valid `Access-Control-Request-Headers` to echo.
 */
const KNOWN = [
  ...["Accept", "Authorization", "Content-Encoding", "Content-Type", "Idempotency-Key", "Last-Event-ID"],
  ...["If-Match", "If-None-Match", "traceparent", "tracestate"],
  ...Object.values(PropertyHeader),
].join(", ");
/** Matches a comma-separated list of header names (RFC 9110, 5.6.2). */
const HEADER_NAMES = /^[\w!#$%&'*+.^`|~-]+(?:[ \t]*,[ \t]*[\w!#$%&'*+.^`|~-]+)*$/;
const PREFLIGHT_MAX_AGE_SECONDS = 600;

export type CorsHeaders = Readonly<Record<string, string>>;

/** Returns CORS headers that also let a cross-origin script read the response header `name`. */
export function exposing(headers: CorsHeaders, name: string): CorsHeaders {
  const exposed = headers["Access-Control-Expose-Headers"];
  return exposed === undefined
    ? headers
    : { ...headers, "Access-Control-Expose-Headers": `${exposed}, ${name}` };
}

/**
 * The CORS policy (Fetch standard), which decides which other origins may call the API. By default, none may.
 */
export class Cors {
  readonly #origins: Patterns;
  readonly #any: boolean;
  /**
   * The CORS response headers for any origin that the allowlist does not name. They include `Vary: Origin`
   * unless the allowlist is empty or just `*`. That keeps an HTTP cache from serving them to an origin that
   * is on the list.
   */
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
   * Returns whether the request comes from a web page whose origin is not allowed. The server must reject
   * such a page's writes itself, because browsers send simple POSTs and WebSocket handshakes without a CORS
   * preflight.
   *
   * - Without `Origin`, the client is not a web page, unless `Sec-Fetch-Site` says so, as it does for an
   *   `<img>`.
   * - `Sec-Fetch-Site: same-origin` is trusted even if a proxy changed `Host`. DNS rebinding cannot produce
   *   it, because browsers send it only over TLS and to loopback.
   */
  isForeignPage(headers: IncomingHttpHeaders): boolean {
    return !this.#any && this.#isUnnamedPage(headers);
  }

  /**
   * Returns whether a request may authenticate with a cookie or client certificate. Browsers attach those
   * automatically, so a web page must have the node's own origin or an explicitly listed one. Allowing `*` is
   * not enough. Neither is listing "null", the origin of every site's sandboxed pages.
   */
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

  /**
   * Returns the CORS response headers for `origin`, which is `undefined` if the request has no `Origin`
   * header.
   */
  headersFor(origin: string | undefined): CorsHeaders {
    if (origin === undefined || !this.#origins.has(origin)) return this.#unnamed;
    return {
      "Access-Control-Allow-Origin": origin,
      // Never allow credentials for the origin "null", because the sandboxed pages of every site have it.
      ...(origin === "null" ? {} : { "Access-Control-Allow-Credentials": "true" }),
      "Access-Control-Expose-Headers": EXPOSED,
      Vary: "Origin",
    };
  }

  /**
   * Returns the CORS response headers for a request. Any origin may read an event stream whose URL has a
   * signed `?ticket=` token.
   *
   * That response includes `Access-Control-Allow-Credentials`, because some client libraries always send
   * cookies and would fail without it. This is safe, because the server uses only the token.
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
   * Headers for a preflight response. An allowed page may send any header, because libraries add their own
   * and unknown ones are ignored.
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
      // Allow a public web page to call a node on a private network (Private Network Access, 3.1.2).
      ...(isLocal ? { "Access-Control-Allow-Private-Network": "true" } : {}),
      Vary: "Origin, Access-Control-Request-Headers, Access-Control-Request-Private-Network",
    };
  }
}

/**
 * Returns an origin's approximate site: its IP address, or the last two labels of its host name. The public
 * suffix list is not used, so `a.co.uk` and `b.co.uk` count as one site.
 */
function siteOf(origin: string): string {
  const name = nameIn(WEB_ORIGIN.exec(origin)?.[1] ?? origin);
  return isIP(name) === 0 ? name.split(".").slice(-2).join(".") : name;
}

/**
 * Returns whether the request is cross-site, in which case the browser withholds `SameSite` cookies. Browsers
 * send `Sec-Fetch-Site` only over TLS and to loopback, so the fallback compares host names.
 */
export function isCrossSite(request: IncomingMessage): boolean {
  const { origin, "sec-fetch-site": site } = request.headers;
  if (origin === undefined) return false;
  return site === undefined ? siteOf(origin) !== siteOf(publicOrigin(request)) : site === "cross-site";
}

/**
 * Matches the names that public DNS cannot serve: single labels, and those under suffixes for private networks
 * and Kubernetes. Many hosts files have `localhost.localdomain`.
 */
const PRIVATE_NAME = /^[^.]+$|\.(?:localhost|local|internal|home\.arpa|svc)$|^localhost\.localdomain$/;

/**
 * Captures the host of an HTTP or HTTPS origin. App origins such as `capacitor://localhost` do not name a
 * real host.
 */
const WEB_ORIGIN = /^https?:\/\/(.*)$/;

/**
 * Extracts the normalized host name from a `Host` value: `[::1]:8080` becomes `::1`, and
 * `Broker.example.:8080` becomes `broker.example`.
 */
function nameIn(host: string): string {
  const name = host
    .replace(/:[\d*]*$/, "")
    .replace(/\.$/, "")
    .toLowerCase();
  return name.startsWith("[") && name.endsWith("]") ? name.slice(1, -1) : name;
}

/**
 * The allowlist for the `Host` header, which defends against DNS rebinding. In that attack, the attacker
 * points their domain at this node, so that browsers let their page call it. Such requests have the
 * attacker's domain in `Host`.
 *
 * IP addresses, private names and the machine's own name are always allowed, because an attacker does not
 * control them.
 */
export class HostNames {
  readonly #names: Patterns;
  readonly #any: boolean;
  readonly #certificate: ServedCertificate | undefined;
  #pair: CertificatePair | undefined;
  /** Caches accepted `Host` values. */
  readonly #accepted = new Set<string>();

  /**
   * Builds the allowlist for the `Host` header from `names`, the hosts of `origins`, `machineName`, and the
   * names in the TLS certificate. A `*` in `names` allows every host.
   */
  constructor(
    names: readonly string[],
    origins: readonly string[],
    machineName: string,
    certificate?: ServedCertificate,
  ) {
    this.#certificate = certificate;
    this.#any = names.includes("*");
    const hosts = this.#any
      ? []
      : [...names, ...origins.flatMap((origin) => WEB_ORIGIN.exec(origin)?.[1] ?? [])];
    this.#names = new Patterns([machineName, ...hosts].map(nameIn));
  }

  /**
   * Returns whether a `Host` header is allowed. A missing or empty header is allowed, because health checkers
   * send such requests and browsers never do.
   */
  has(host: string | undefined): boolean {
    const pair = this.#certificate?.pair();
    if (pair !== this.#pair) this.#accepted.clear();
    this.#pair = pair;
    if (this.#any || host === undefined || host === "" || this.#accepted.has(host)) return true;
    const name = nameIn(host);
    const isAllowed = isIP(name) !== 0 || PRIVATE_NAME.test(name) || this.#names.has(name);
    if (!isAllowed && !(pair !== undefined && isCertified(pair, name))) return false;
    if (this.#accepted.size >= limits.hostsRememberedMax) this.#accepted.clear();
    this.#accepted.add(host);
    return true;
  }
}

/** The regular expression for `*` in a host pattern. It cannot match across a scheme or port separator. */
const ANY_NAMES = "[^/:]*";
/**
 * The regular expression for `:*` in an origin pattern. The port is optional, because origins omit a default
 * port.
 */
const ANY_PORT = "(?::\\d+)?";

function patternOf(written: string): RegExp {
  const escaped = written.replace(/[.+?^${}()|[\]\\]/g, "\\$&");
  return new RegExp(`^${escaped.replace(/:\*$/, ANY_PORT).replace(/\*/, ANY_NAMES)}$`);
}

/** A set of host or origin patterns, in which `*` matches any host labels and `:*` any port. */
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
