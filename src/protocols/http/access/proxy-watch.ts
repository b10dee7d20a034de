/**
 * Warns of a reverse proxy in front of a node that has no users, where `ArrivalCheck` lets its requests pass:
 * with `--allow-anonymous`, or if the proxy adds no header. Everyone who can reach it is an administrator.
 */
import type { IncomingMessage } from "node:http";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { isProxied } from "./arrival-check.ts";

/**
 * The warning that is logged when a node without authentication seems to be behind a reverse proxy. Do not
 * change its first words. When the broker runs as a library without a logger, it matches them to emit this as
 * a Node.js process warning.
 */
const PROXIED =
  "a proxy seems to pass requests on to this node, which has no users, so each of its visitors is an administrator and reads every topic. " +
  "Stream from your app with jangada/streams instead (docs/web/frameworks.md), or add a user (docs/security/access.md)";

const SHOWN_MS = 3_600_000;

interface Context {
  readonly gate: Gate;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly listensBeyondLoopback: boolean;
  readonly allowAnonymous?: boolean;
}

export class ProxyWatch {
  readonly #context: Context;
  #last: { readonly sign: string; readonly atMs: number } | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * A description of why a request in the last hour seemed to come through a reverse proxy, such as a header
   * that proxies add. It is `undefined` if there was no such request, or if authentication is now enabled.
   */
  get sign(): string | undefined {
    const { gate, clock } = this.#context;
    const last = this.#last;
    return gate.isOpen && last && clock.monotonicMs() - last.atMs < SHOWN_MS ? last.sign : undefined;
  }

  see(request: IncomingMessage): void {
    const { gate, clock, logger } = this.#context;
    const sign = gate.isOpen ? signOfProxy(request, this.#context) : undefined;
    if (sign === undefined) return;
    if (this.#last === undefined) logger.warn({ sign }, PROXIED);
    this.#last = { sign, atMs: clock.monotonicMs() };
  }
}

/**
 * Returns a description of why a request seems to have come through a proxy, or `undefined` if it does not.
 * Web frameworks' proxies add no header such as `Via`, so it also looks for headers that a directly connected
 * browser would not send. Those prove nothing, because an SSH tunnel also changes the port.
 */
function signOfProxy(
  request: IncomingMessage,
  { allowAnonymous, listensBeyondLoopback: mayBeMapped }: Context,
): string | undefined {
  if (isProxied(request)) return allowAnonymous ? "it has a forwarding header" : undefined;
  const { headers, socket } = request;
  if (!headers["user-agent"]?.startsWith("Mozilla/")) return undefined;
  const { host, referer, "sec-fetch-site": site, "sec-fetch-mode": mode } = headers;
  // The `User-Agent` is a browser's, but browsers never send `Sec-Fetch-Mode` without `Sec-Fetch-Site` (Fetch
  // Metadata, 3). A server-side `fetch` does, so a server has probably relayed this request.
  if (site === undefined && mode !== undefined) return "a program has sent it in the name of a browser";
  if (host === undefined) return undefined;
  const isOtherPage = site === "same-origin" && referer !== undefined && referer.split("/")[2] !== host;
  // A port in `Host` that differs from the listening port suggests a proxy. Skip this test if a container's
  // port mapping could explain the difference.
  const isOtherPort =
    !mayBeMapped && Number(/:(\d+)$/.exec(host)?.[1] ?? socket.localPort) !== socket.localPort;
  return isOtherPage || isOtherPort ? "a browser has sent it to another address" : undefined;
}
