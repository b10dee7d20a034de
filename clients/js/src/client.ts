/// <reference lib="esnext.disposable" preserve="true" />
/**
 * The client of a node or cluster, with failover between nodes. This file has its lifetime and its identity. It
 * inherits its other methods from one class for each job: writing, reading and management.
 */

import { type Identity, identityAt, logIn, logOut } from "./authentication/login.ts";
import { createTicket, TICKET_OPTIONS, type Ticket, type TicketOptions } from "./authentication/tickets.ts";
import type { CloseOptions } from "./base/lifetime.ts";
import { refuse } from "./base/options.ts";
import { watchUnload } from "./browser/page-unload.ts";
import { type ClientParts, partsOf } from "./client-parts.ts";
import { ClientWriting } from "./client-writing.ts";
import type { Credentials, Token } from "./credentials/credentials.ts";
import type { AnyTopics } from "./messages/declared-types.ts";
import type { TopicDeclaration } from "./messages/schema.ts";
import { CANCELLABLE, type Cancellable } from "./requests/managing.ts";
import { attachRawStreams } from "./subscribing/raw-streams.ts";

/**
 * The client's credentials and declared topics. In a browser, a client without a token or password uses the session
 * cookie set by `logIn`.
 */
export interface ClientOptions<Declared extends TopicDeclaration = AnyTopics>
  extends Omit<Credentials, "isTicket"> {
  /**
   * The result of `defineTopics`. A call that has no `schema` option then uses the schema that is declared for each
   * topic, to validate payloads and to infer their types.
   */
  readonly topics?: Declared | undefined;
}

/** The hidden option with which `as` gives a view its client. */
const PARENT = Symbol("parent");

export class Jangada<Declared extends TopicDeclaration = AnyTopics> extends ClientWriting<Declared> {
  readonly #parts: ClientParts;

  /**
   * Creates a client from the HTTP URLs of one or more nodes. All nodes serve the same data, so the client
   * fails over to the next node when one is down. `nodes` defaults to the page's origin in a browser, and to
   * `http://127.0.0.1:8080` elsewhere. Throws `invalid_request` for an invalid URL or malformed credentials.
   */
  constructor(nodes?: string | URL | readonly (string | URL)[], options: ClientOptions<Declared> = {}) {
    const parent = (options as { readonly [PARENT]?: Jangada })[PARENT];
    const parts = partsOf(nodes, options, parent === undefined ? undefined : parent.#parts);
    super(parts);
    this.#parts = parts;
    watchUnload();
    attachRawStreams(this, parts.nodes, parts.credentials, parts.lifetime);
  }

  /**
   * Returns a view of this client for one user, whose calls use `token`. It is cheap, because it shares the
   * client's nodes, connections and `fetch`, and it need not be closed. Closing it ends only its own calls and
   * subscriptions. Throws `invalid_request` if there is no token.
   */
  as(token: Token): Jangada<Declared> {
    if (typeof token !== "function" && (typeof token !== "string" || token.trim() === ""))
      refuse("as needs a token, or a function that returns one");
    const { fetch, withCredentials } = this.#parts.credentials;
    const options = {
      token,
      fetch,
      withCredentials,
      topics: this.#parts.declared as Declared | undefined,
      [PARENT]: this,
    };
    return new Jangada(undefined, options);
  }

  /**
   * Stops the client's subscriptions, `consume` loops and responders, and waits for in-flight work to finish
   * (two seconds by default). Afterwards the client no longer keeps the process alive, and calls throw
   * `client_closed`. This method is idempotent and never rejects.
   */
  close(options: CloseOptions = {}): Promise<void> {
    return this.#parts.lifetime.close(options, this.#parts.writer.backlog());
  }

  /** Closes the client at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Logs in from a browser by setting a session cookie, which applies to all tabs and to `EventSource`.
   * Throws `login_failed` or `cookie_refused`.
   */
  logIn(user: string, password: string, options: Cancellable = {}): Promise<Identity> {
    return this.#parts.calls.change("logIn", options, CANCELLABLE, ({ signal }) =>
      logIn(
        this.#parts.nodes,
        { credentials: this.#parts.credentials, signal },
        this.#parts.writer,
        user,
        password,
      ),
    );
  }

  /**
   * Logs the browser out by removing the session cookie. Subscriptions that needed the login are closed in
   * all tabs. Each node's host name has its own cookie. If a host cannot be reached, its cookie remains and
   * the call throws.
   */
  logOut(options: Cancellable = {}): Promise<void> {
    return this.#parts.calls.change("logOut", options, CANCELLABLE, ({ signal }) =>
      logOut(this.#parts.nodes, { credentials: this.#parts.credentials, signal }, this.#parts.writer),
    );
  }

  /**
   * Reconnects the client's subscriptions, watches and presence lists, so that they get the permissions of a new token or
   * ticket. Call it as soon as your `token` or `ticket` function would return the new one. A subscription
   * neither misses nor repeats a message, except that `retained: true` delivers the retained messages again.
   */
  reauthenticate(): void {
    this.#parts.callers.onReauthenticate();
    this.#parts.subscriptions.restart();
  }

  /** Returns the user that this client is authenticated as, with that user's groups and permissions. */
  whoAmI(options: Cancellable = {}): Promise<Identity> {
    return this.#parts.calls.run(options, ({ signal }) =>
      identityAt(this.#parts.nodes, { credentials: this.#parts.credentials, signal }),
    );
  }

  /**
   * Creates a ticket: a signed URL that lets `subscribe` or an `EventSource` read these filters without other
   * credentials. Throws `JangadaError`.
   */
  createTicket(filters: string | readonly string[], options: TicketOptions = {}): Promise<Ticket> {
    return this.#parts.calls.change("createTicket", options, TICKET_OPTIONS, (own) =>
      createTicket(this.#parts.nodes, this.#parts.credentials, [filters].flat(), own),
    );
  }
}
