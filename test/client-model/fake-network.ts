/** A `fetch` that carries requests to the fake node, with the program's faults and a browser's `keepalive` rules. */
import type { Fetch, FetchResponse } from "../../clients/js/src/credentials/credentials.ts";
import { FakeNode, type Reply, refusal } from "./fake-node.ts";
import type { FakeRuntime } from "./fake-runtime.ts";
import { type FakeTokens, NEXT_USER, USERS } from "./fake-tokens.ts";
import { type Attempt, type History, NEVER, type Token } from "./history.ts";
import type { NetworkFault } from "./program.ts";
import { callIdOf, parseRequest, type WriteRequest } from "./wire.ts";

export const KEEPALIVE_BYTES_MAX = 64 * 1_024;
const BAD_GATEWAY: Reply = { status: 502, body: "Bad Gateway" };

/** A request whose client is still waiting for it. */
interface Flight {
  readonly name: string;
  readonly attempt: Attempt;
  /** The size of the body, if the request has `keepalive`. */
  readonly keepaliveBytes: number | undefined;
  readonly resolve: (response: FetchResponse) => void;
  readonly reject: (failure: unknown) => void;
}

export class FakeNetwork {
  readonly #runtime: FakeRuntime;
  readonly #history: History;
  readonly #tokens: FakeTokens;
  readonly #node: FakeNode;
  readonly #flights = new Set<Flight>();
  readonly #faultCounts = new Map<NetworkFault, number>();
  /** The `keepalive` bodies that were aborted in this task. A browser does not free their quota at once. */
  #abortedBytes = 0;

  constructor(runtime: FakeRuntime, history: History, tokens: FakeTokens) {
    this.#runtime = runtime;
    this.#history = history;
    this.#tokens = tokens;
    this.#node = new FakeNode(history);
  }

  get openRequestCount(): number {
    return this.#flights.size;
  }

  readonly fetch: Fetch = (url, init) => {
    // After a network error, a page probes the node to find out whether CORS is the cause.
    if (init.method === "HEAD") return Promise.reject(new TypeError("Failed to fetch"));
    return this.#send(url, init, this.#tokens.find(init.headers["authorization"]), false);
  };

  /** A custom `fetch` that adds the credentials of the caller in the async context. */
  readonly fetchWithCredentials: Fetch = (url, init) => {
    const caller = this.#runtime.context.getStore()?.step.caller ?? 0;
    return this.#send(url, init, this.#tokens.fixed(caller), this.#tokens.takeFault(caller) !== undefined);
  };

  /** Cancels the requests without `keepalive`, as a browser does when a page is left. */
  cancelPlainRequests(): void {
    for (const flight of this.#flights)
      if (flight.keepaliveBytes === undefined) this.#fail(flight, "cancelled by the browser");
  }

  #send(
    url: URL,
    init: Parameters<Fetch>[1],
    token: Token | undefined,
    throws: boolean,
  ): Promise<FetchResponse> {
    const { signal, body = "", keepalive } = init;
    if (signal.aborted) return Promise.reject(signal.reason);
    const runtime = this.#runtime;
    const history = this.#history;
    const request = parseRequest(
      url,
      init.headers,
      typeof body === "string" ? body : Buffer.from(body).toString(),
    );
    const { route, commands } = request;
    const ids = new Set(commands.flatMap(({ messages }) => messages.map(callIdOf)));
    const keepaliveBytes = keepalive && history.program.isPage ? body.length : undefined;
    const usedBytes = [...this.#flights].reduce(
      (sum, it) => sum + (it.keepaliveBytes ?? 0),
      this.#abortedBytes,
    );
    const isOverQuota = usedBytes + (keepaliveBytes ?? 0) > KEEPALIVE_BYTES_MAX;
    const fault = throws || isOverQuota ? undefined : this.#takeFault(request, token);
    const attempt: Attempt = {
      atMs: runtime.nowMs,
      form: route === "single" || route === "atomic" || route === "separate" ? route : "other",
      calls: [...ids].map((id) => history.calls[id]!),
      isLeaving: runtime.isHidden || history.closedAtMs !== NEVER,
      fault: throws ? "thrown" : isOverQuota ? "quota" : fault?.kind,
      endedAtMs: NEVER,
    };
    const name = `request ${history.attempts.push(attempt)}`;
    for (const call of attempt.calls) call.attempts.push(attempt);
    runtime.log(() => {
      const notes = [
        this.#tokens.nameOf(token),
        keepalive && "keepalive",
        attempt.fault && `FAULT ${attempt.fault}`,
      ];
      return `${name}: ${route} #${[...ids].join(" #")}, ${notes.filter(Boolean).join(", ")}`;
    });
    return new Promise((resolve, reject) => {
      const flight = { name, attempt, keepaliveBytes, resolve, reject };
      this.#flights.add(flight);
      signal.addEventListener("abort", () => {
        if (!this.#end(flight, "aborted by the client")) return;
        reject(signal.reason);
        if (keepaliveBytes === undefined) return;
        this.#abortedBytes += keepaliveBytes;
        runtime.after(0, "network", () => {
          this.#abortedBytes -= keepaliveBytes;
        });
      });
      if (throws || isOverQuota) {
        this.#end(flight, "not sent");
        reject(throws ? new Error("no session") : new TypeError("Failed to fetch"));
      } else this.#travel(flight, fault, () => this.#node.handle(request, token, attempt));
    });
  }

  #takeFault({ route, commands }: WriteRequest, token: Token | undefined): NetworkFault | undefined {
    const { nowMs } = this.#runtime;
    const counts = this.#faultCounts;
    const caller = token?.user === NEXT_USER ? 0 : USERS.indexOf(token?.user ?? "");
    const topic = commands[0]?.messages[0]?.topic;
    const fault = this.#history.program.networkFaults.find(
      (it) =>
        it.fromMs <= nowMs &&
        nowMs < it.toMs &&
        (counts.get(it) ?? 0) < it.times &&
        (it.caller ?? caller) === caller &&
        (it.topic ?? topic) === topic &&
        (it.kind !== "busy" || route === "separate"),
    );
    if (fault !== undefined) counts.set(fault, (counts.get(fault) ?? 0) + 1);
    return fault;
  }

  #travel(flight: Flight, fault: NetworkFault | undefined, handle: () => Reply): void {
    const runtime = this.#runtime;
    const { latencyMs, isCrossOrigin } = this.#history.program;
    const { kind, ms = 0 } = fault ?? {};
    const after = (delayMs: number, run: () => void): void => void runtime.after(delayMs, "network", run);
    if (kind === "hung") return;
    const arrive = (): void => {
      if (kind === "refused" || kind === "lost-request") {
        this.#fail(flight, kind);
        return;
      }
      let reply = BAD_GATEWAY;
      if (kind === "429") reply = { ...refusal(429, "rate_limited"), retryAfterMs: ms };
      else if (kind !== "502") reply = handle();
      runtime.log(() => `${flight.name} arrives: ${reply.status} ${JSON.stringify(reply.body)}`);
      if (kind === "hung-response") return;
      after(latencyMs + (kind === "slow-response" ? ms : 0), () => {
        if (kind === "lost-response") this.#fail(flight, kind);
        else this.#respond(flight, kind === "502-stored" ? BAD_GATEWAY : reply);
      });
    };
    // The travel time varies, so that concurrent requests overtake each other.
    const travelMs = latencyMs * (1 - ((this.#history.attempts.length * 0.618) % 1) / 2);
    // Until its preflight is over, a request has not left, and cancelling it keeps it from the node.
    const leavesAfterMs = (isCrossOrigin ? 2 * latencyMs : 0) + (kind === "slow" ? ms : 0);
    const leave = (): void => {
      if (this.#flights.has(flight)) after(travelMs + (kind === "late" ? ms : 0), arrive);
    };
    if (leavesAfterMs === 0 && kind === "late") leave();
    else after(leavesAfterMs, leave);
  }

  #respond(flight: Flight, { status, body, retryAfterMs }: Reply): void {
    if (!this.#end(flight, `response ${status}`)) return;
    Object.assign(flight.attempt, { status, retryAfterMs });
    const chunks = [Buffer.from(typeof body === "string" ? body : JSON.stringify(body))];
    const read = async () => ({ done: chunks.length === 0, value: chunks.pop() });
    const get = (name: string) => (name === "retry-after" && retryAfterMs ? `${retryAfterMs / 1_000}` : null);
    this.#inPage(() => flight.resolve({ status, headers: { get }, body: { getReader: () => ({ read }) } }));
  }

  #fail(flight: Flight, reason: string): void {
    if (!this.#end(flight, reason)) return;
    // Only Node says that a connection was refused.
    const isKnown = reason === "refused" && !this.#history.program.isPage;
    const cause = isKnown ? Object.assign(new Error(reason), { code: "ECONNREFUSED" }) : undefined;
    this.#inPage(() => flight.reject(new TypeError("fetch failed", { cause })));
  }

  /** A hidden page learns the outcome of a request when it is shown again, or in Firefox never. */
  #inPage(run: () => void): void {
    if (!this.#runtime.isHidden) run();
    else if (this.#history.program.browser === "chromium") this.#runtime.after(0, "application", run);
  }

  /** Returns false if the request had already ended. */
  #end(flight: Flight, reason: string): boolean {
    if (!this.#flights.delete(flight)) return false;
    flight.attempt.endedAtMs = this.#runtime.nowMs;
    this.#runtime.log(() => `${flight.name} ends: ${reason}`);
    return true;
  }
}
