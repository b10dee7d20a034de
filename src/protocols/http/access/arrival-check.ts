/**
 * Decides from how a request has arrived whether the node serves it at all. An open node makes every client an
 * administrator, so it serves neither a proxy's visitors nor a page that uses DNS rebinding.
 */
import { hostname } from "node:os";
import { isLoopback } from "../../../config/hosts.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { NO_PROXIES, refusesProxied } from "../../../services/security/open-node.ts";
import type { TransportOptions } from "../../listen/ports.ts";
import type { MaybeProxied } from "../../listen/proxy-header.ts";
import { type HttpProblem, problemOf } from "../problem.ts";
import { HostNames } from "../request/origins.ts";
import type { RequestHead } from "../request/request-head.ts";

export interface ArrivalSettings extends Pick<TransportOptions, "tls"> {
  readonly host: string;
  /** Origins that browsers may call from; "*" for any. */
  readonly corsOrigins: readonly string[];
  /** The allowed `Host` names besides those that `HostNames` always allows, or "*" for any. */
  readonly httpHosts?: readonly string[];
  readonly allowAnonymous?: boolean;
}

const MISDIRECTED = problemOf("misdirected_request");
const PROXIED = problemOf("forbidden", NO_PROXIES);

/** Returns whether a request has a header that proxies add, or came with the PROXY protocol. */
export function isProxied({ headers, socket }: RequestHead): boolean {
  const added =
    headers["x-forwarded-for"] ??
    headers["x-forwarded-host"] ??
    headers["x-forwarded-proto"] ??
    headers["x-real-ip"] ??
    headers.forwarded ??
    headers.via;
  return added !== undefined || (socket as MaybeProxied).isProxied === true;
}

export function hostNamesOf({ httpHosts = [], corsOrigins, tls }: ArrivalSettings): HostNames {
  return new HostNames(httpHosts, corsOrigins, hostname(), tls?.service.certificate);
}

/**
 * Returns whether the node accepts any `Host` while it requires authentication. It then cannot know by which
 * names other machines or sites call it, and a rebound name gets none of a visitor's credentials.
 */
export function takesAnyNameIfClosed({ host, httpHosts = [], corsOrigins }: ArrivalSettings): boolean {
  return corsOrigins.includes("*") || (httpHosts.length === 0 && !isLoopback(host));
}

export class ArrivalCheck {
  readonly #gate: Gate;
  readonly #names: HostNames;
  readonly #takesAnyNameIfClosed: boolean;
  readonly #allowAnonymous: boolean;

  constructor(gate: Gate, settings: ArrivalSettings) {
    this.#gate = gate;
    this.#names = hostNamesOf(settings);
    this.#takesAnyNameIfClosed = takesAnyNameIfClosed(settings);
    this.#allowAnonymous = settings.allowAnonymous === true;
  }

  /** Returns the error response for a request that the node does not serve, or else `null`. */
  problemOf(request: RequestHead): HttpProblem | null {
    const gate = this.#gate;
    if (this.#takesAnyNameIfClosed && !gate.isOpen) return null;
    // The proxy comes first, because adding its name to `--http-hosts` would not be enough.
    if (isProxied(request) && refusesProxied(gate, this.#allowAnonymous)) return PROXIED;
    const { host = "" } = request.headers;
    return this.#names.has(host) ? null : MISDIRECTED;
  }
}
