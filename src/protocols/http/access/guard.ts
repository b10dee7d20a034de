/**
 * Authenticates and authorizes HTTP requests. A permitted request on a previously authenticated connection
 * can be checked synchronously, without hashing a password.
 */

import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { ANONYMOUS_IDENTITY, type Identity, OPEN_IDENTITY } from "../../../base/access/model.ts";
import { JangadaError } from "../../../base/errors.ts";
import { authenticationLimits, limits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { ClusterControl } from "../../../replica/cluster-control.ts";
import { certificateOf } from "../../../services/security/client-certificate.ts";
import type { Credentials } from "../../../services/security/credentials.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { type Ticket, Tickets } from "../../../services/security/tickets.ts";
import { cookieName, cookieValue, credentialsOf } from "./headers.ts";
import { assertMet, isAccessError } from "./requirement.ts";

type Request = Pick<IncomingMessage, "headers" | "socket">;

interface GuardOptions {
  readonly broker: NodeBroker;
  readonly clock: Clock;
  readonly cluster: ClusterControl;
  readonly cors: { takesCookies(headers: IncomingHttpHeaders): boolean };
  readonly gate: Gate;
}

/**
 * The cached result of a connection's most recent authentication. The header is compared on every request,
 * because a proxy sends the requests of many users over one connection.
 */
interface CachedAuthentication {
  readonly header: string;
  readonly isAuthorization: boolean;
  readonly identity: Identity;
  /**
   * When this cached identity expires, on the monotonic clock, or `null` if the external authentication
   * service was not involved. Without an expiry, a busy connection could keep using a password that the
   * service has revoked.
   */
  readonly untilMs: number | null;
}

/**
 * The placeholder header value for a request whose only credential is a client certificate. It cannot collide
 * with a real header, which never contains a newline.
 */
const CERTIFICATE_ONLY = "\n";

export class Guard {
  readonly tickets: Tickets;
  readonly #context: GuardOptions;
  /**
   * The identities of requests that were authenticated by a signed stream URL (a ticket), or by the edge node
   * that forwarded them. They are stored per request, because they do not apply to the next request on the
   * same connection.
   */
  readonly #given = new WeakMap<Request, Identity>();
  readonly #cached = new WeakMap<Socket, CachedAuthentication>();
  /**
   * The identity that the external authentication service returned for each request. A request's permissions
   * may be checked several times, and this cache avoids calling the service for each check.
   */
  readonly #serviceIdentities = new WeakMap<Request, Identity>();

  constructor(context: GuardOptions) {
    this.#context = context;
    this.tickets = new Tickets(() => context.broker.state.access, { nowMs: () => context.gate.nowMs() });
  }

  /**
   * Returns the request's identity if it is known without verifying credentials, or else `undefined`. A
   * cached identity may have expired or been revoked, in which case it has no permissions.
   */
  knownIdentity(request: Request): Identity | undefined {
    if (this.#context.gate.isOpen) return OPEN_IDENTITY;
    const header = this.#headerOf(request);
    if (header === "") return ANONYMOUS_IDENTITY;
    const cached = this.#cached.get(request.socket);
    // Reuse this connection's cached identity only for the same credentials in the same HTTP header. A
    // cookie's value must not be accepted in `Authorization`, because that header entitles a client to a new
    // login cookie. The client could thus get a second cookie that survives its logout.
    const isSame =
      cached?.header === header && cached.isAuthorization === Boolean(request.headers.authorization);
    if (isSame && cached.untilMs === null) return cached.identity;
    const serviceIdentity = this.#serviceIdentities.get(request);
    if (
      serviceIdentity !== undefined ||
      !isSame ||
      (cached.untilMs ?? 0) <= this.#context.clock.monotonicMs()
    )
      return serviceIdentity;
    this.#serviceIdentities.set(request, cached.identity);
    return cached.identity;
  }

  /**
   * Authenticates the request and returns the result of calling `authorize` with its identity. `authorize`
   * throws to deny access, and may then be called again with newer access rules.
   */
  admit<Result>(request: Request, authorize: (identity: Identity) => Result): Promise<Result> {
    return this.#withFreshRules(async () => authorize(await this.#authenticate(request)));
  }

  /**
   * Verifies credentials and returns the identity. Rejects like `Gate.logIn`, and also if the credentials are
   * valid but the identity may not use this node.
   */
  async verify(credentials: Credentials, address: string): Promise<Identity> {
    const { gate } = this.#context;
    const identity = await gate.logIn(credentials, address);
    assertMet(gate, identity, "admission");
    return identity;
  }

  /**
   * Authenticates a request by its ticket, a signed token in an event stream's URL. Later permission checks
   * use the identity in the ticket, and ignore the request's headers. Rejects with `login_failed`.
   */
  takeTicket(request: Request, value: string): Promise<Ticket> {
    const { gate } = this.#context;
    return this.#withFreshRules(async () => {
      const ticket = this.tickets.read(value);
      await gate.authenticator.withdrawals?.lookUpKey(ticket.identity);
      if (!gate.admits(ticket.identity))
        throw new JangadaError(
          "login_failed",
          gate.whyRefused(ticket.identity) ??
            "the credentials that created the ticket are no longer valid; ask for a new ticket",
        );
      this.#given.set(request, ticket.identity);
      return ticket;
    });
  }

  /**
   * Sets the client identity of a request that an edge node has authenticated and forwarded to this node.
   * Later permission checks use that identity, even if authentication is disabled on this node.
   */
  useIdentity(request: Request, identity: Identity): void {
    this.#given.set(request, identity);
  }

  /**
   * Returns whether this request is exempt from authentication. It is if authentication is disabled on this
   * node, or on the node that received the request from the client and forwarded it here.
   */
  isOpenTo(request: Request): boolean {
    return this.#context.gate.isOpen || this.#given.get(request)?.by === "open";
  }

  givenIdentity(request: Request): Identity | undefined {
    return this.#given.get(request);
  }

  /**
   * Returns whether the `Authorization` header holds the secret that identifies an administrator on the
   * node's own machine. Unlike the usual checks, this verifies the header even while authentication is
   * disabled.
   */
  async hasLocalSecret({ headers, socket }: Request): Promise<boolean> {
    if (headers.authorization === undefined) return false;
    const { authenticator } = this.#context.gate;
    try {
      const identity = await authenticator.verify(
        credentialsOf(headers.authorization),
        socket.remoteAddress ?? "",
      );
      return identity.by === "local";
    } catch (error) {
      if (isAccessError(error)) return false;
      throw error;
    }
  }

  /**
   * Runs an access check. If it is denied and this node's access rules were out of date, retries it once, so
   * that a user or grant just acknowledged by another node also works here.
   */
  async #withFreshRules<Result>(attempt: () => Result | Promise<Result>): Promise<Result> {
    const { broker } = this.#context;
    const { revision } = broker.state.access;
    try {
      return await attempt();
    } catch (error) {
      if (isAccessError(error)) await this.catchUp();
      if (!isAccessError(error) || broker.state.access.revision === revision) throw error;
      return attempt();
    }
  }

  /**
   * Waits until this node has applied the latest access rules. The timeout is short, so that a partitioned
   * node responds using the rules that it has.
   */
  async catchUp(): Promise<void> {
    const { broker, clock, cluster } = this.#context;
    if (!broker.readiness().ready) return;
    await new Promise<void>((resolve) => {
      const cancel = clock.after(limits.accessCatchUpMs, resolve);
      void cluster
        .readBarrier()
        .then(resolve, () => resolve())
        .finally(cancel);
    });
  }

  #headerOf({ headers, socket }: Request): string {
    const { authorization = "", cookie } = headers;
    if (authorization !== "") return authorization;
    // Accept a cookie or client certificate only from trusted origins, because a browser sends both
    // automatically, even for pages of other sites.
    const implicit = cookie || (certificateOf(socket) === null ? "" : CERTIFICATE_ONLY);
    return implicit !== "" && this.#context.cors.takesCookies(headers) ? implicit : "";
  }

  async #authenticate(request: Request): Promise<Identity> {
    const { gate } = this.#context;
    const given = this.#given.get(request);
    if (given !== undefined) {
      // The user may have logged in with a JWT at another node. If the issuer signed it with a new key, this
      // node may not know that key yet, and would treat it as revoked. So refresh the issuer's keys first.
      await gate.authenticator.withdrawals?.lookUpKey(given);
      return given;
    }
    const known = this.knownIdentity(request);
    if (known !== undefined && (known === ANONYMOUS_IDENTITY || gate.admits(known))) return known;
    const { headers, socket } = request;
    const header = this.#headerOf(request);
    const address = socket.remoteAddress ?? "";
    // Forget the credentials cached for this connection, because a request that matches them skips the limit
    // on password guesses. Behind a proxy, an attacker can share a connection with a logged-in user. If wrong
    // guesses left the cache intact, the attacker could keep guessing until one matched.
    this.#cached.delete(socket);
    const isAuthorization = Boolean(headers.authorization);
    const identity = await (isAuthorization
      ? this.verify(credentialsOf(header), address)
      : this.#authenticateImplicitly(header, socket, address));
    const isFromService = isAuthorization && identity.by === "service";
    if (isFromService) this.#serviceIdentities.set(request, identity);
    const untilMs = isFromService
      ? this.#context.clock.monotonicMs() + authenticationLimits.connectionCacheMs
      : null;
    if (identity.user !== "") this.#cached.set(socket, { header, isAuthorization, identity, untilMs });
    return identity;
  }

  /**
   * Authenticates a request by the credentials that browsers send automatically: the login cookie, or else
   * the TLS client certificate. The cookie comes first, because the user obtained it by logging in explicitly
   * with a password or token.
   */
  async #authenticateImplicitly(header: string, socket: Socket, address: string): Promise<Identity> {
    const identity = await this.#authenticateByCookie(header, address);
    const certificate = header === "" ? null : certificateOf(socket);
    return identity === ANONYMOUS_IDENTITY && certificate !== null
      ? this.verify(certificate, address)
      : identity;
  }

  /**
   * Authenticates a request by its login cookie. An invalid cookie makes the client anonymous instead of
   * causing an error. Browsers keep sending a stale cookie, so an error would lock them out of public topics
   * too.
   */
  async #authenticateByCookie(header: string, address: string): Promise<Identity> {
    const { broker } = this.#context;
    const value = cookieValue(header, cookieName(broker.state.access.key));
    if (value === undefined) return ANONYMOUS_IDENTITY;
    try {
      return await this.#withFreshRules(() => this.verify({ kind: "cookie", value }, address));
    } catch (error) {
      if (isAccessError(error)) return ANONYMOUS_IDENTITY;
      throw error;
    }
  }
}
