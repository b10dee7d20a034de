/** Runs the calls of one client or view, and tracks them so that its `close()` can wait for them. */

import type { Lifetime } from "../base/lifetime.ts";
import { checkOptions, type OperationKind, type OptionChecks } from "../base/options.ts";
import { Author } from "../credentials/author.ts";
import type { Callers } from "../credentials/callers.ts";
import type { Query } from "./address.ts";
import { ask, type FailoverOptions } from "./ask.ts";
import type { Request } from "./exchange.ts";
import type { Cancellable, Send } from "./managing.ts";
import type { Nodes } from "./nodes.ts";

export class Calls {
  readonly #nodes: Nodes;
  readonly #callers: Callers;
  readonly #lifetime: Lifetime;

  constructor(nodes: Nodes, callers: Callers, lifetime: Lifetime) {
    this.#nodes = nodes;
    this.#callers = callers;
    this.#lifetime = lifetime;
  }

  /** Sends a request with failover. */
  readonly ask = (request: Request & FailoverOptions, timeoutMs?: number): Promise<unknown> =>
    this.run(request, (own) =>
      ask(this.#nodes, { credentials: this.#callers.credentials, ...own }, timeoutMs),
    );

  /** Sends a request of the management API. One that changes data keeps its user through retries. */
  readonly manage: Send = (request) =>
    request.method === "GET" || request.credentials !== undefined
      ? this.ask(request)
      : this.ask({ ...request, author: new Author(this.#callers) });

  get(path: string, query: Query, signal: AbortSignal | undefined): Promise<unknown> {
    return this.ask({ method: "GET", path, query, signal });
  }

  /**
   * Runs `call` and tracks it, so that the client's `close()` waits for it to finish. `call` receives a copy
   * of `options`, whose `signal` is also aborted if `close()` gives up waiting.
   */
  run<Options extends Cancellable, Result>(
    options: Options,
    call: (own: Options) => Promise<Result>,
  ): Promise<Result> {
    return this.#lifetime.run(options.signal, (signal) => call({ ...options, signal }));
  }

  /**
   * Implements the common steps of the client methods that change data. It validates `options` against the
   * types in `declared`, then runs `call` and makes the client's `close()` wait for it. `name` is the
   * method's name, for error messages.
   */
  async change<Options extends Cancellable, Result>(
    name: string,
    options: Options,
    declared: OptionChecks<NoInfer<Options>>,
    call: (own: Options) => Promise<Result>,
    effect?: OperationKind,
  ): Promise<Result> {
    checkOptions(name, options, declared, effect);
    return this.run(options, call);
  }
}
