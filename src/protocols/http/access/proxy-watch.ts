/** Notices a proxy in front of a node without users. Such a node takes every client for an administrator, and so every visitor of the proxy. */
import type { IncomingMessage } from "node:http";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Logger } from "../../../base/runtime/logger.js";
import type { Gate } from "../../../services/security/gate.js";

/** A host program without a logger gets this line, which its thread knows by the first words, as a warning of the process. */
const PROXIED =
  "a proxy seems to pass requests on to this node, which has no users, so each of its visitors is an administrator and reads every topic. " +
  "Stream from your app with jangada/streams instead (docs/frameworks.md), or add a user (docs/access.md)";

const PROXY_HEADERS = [
  "forwarded",
  "via",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-real-ip",
];
const SHOWN_MS = 3_600_000;

interface Context {
  readonly gate: Gate;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly listensBeyondLoopback: boolean;
}

export class ProxyWatch {
  readonly #context: Context;
  #last: { readonly sign: string; readonly atMs: number } | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** What gave a proxy away within the last hour, while the node is still open. */
  get sign(): string | undefined {
    const { gate, clock } = this.#context;
    const last = this.#last;
    return gate.isOpen && last && clock.monotonicMs() - last.atMs < SHOWN_MS ? last.sign : undefined;
  }

  see(request: IncomingMessage): void {
    const { gate, clock, logger, listensBeyondLoopback } = this.#context;
    const sign = gate.isOpen ? signOfProxy(request, listensBeyondLoopback) : undefined;
    if (sign === undefined) return;
    if (this.#last === undefined) logger.warn({ sign }, PROXIED);
    this.#last = { sign, atMs: clock.monotonicMs() };
  }
}

/** The proxies of frameworks add no header. They show only by a browser's headers that no longer fit together. */
function signOfProxy({ headers, socket }: IncomingMessage, mayBeMapped: boolean): string | undefined {
  const added = PROXY_HEADERS.find((name) => headers[name] !== undefined);
  if (added !== undefined) return `it has the header ${added}`;
  if (!headers["user-agent"]?.startsWith("Mozilla/")) return undefined;
  const { host, referer, "sec-fetch-site": site, "sec-fetch-mode": mode } = headers;
  // A browser sends both or neither (Fetch Metadata, 3), and the `fetch` of a server only the mode.
  if (site === undefined && mode !== undefined) return "a program has sent it in the name of a browser";
  if (host === undefined) return undefined;
  const isOtherPage = site === "same-origin" && referer !== undefined && referer.split("/")[2] !== host;
  // A container's port is often published under another number.
  const isOtherPort =
    !mayBeMapped && Number(/:(\d+)$/.exec(host)?.[1] ?? socket.localPort) !== socket.localPort;
  return isOtherPage || isOtherPort ? "a browser has sent it to another address" : undefined;
}
