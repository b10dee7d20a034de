/** Finds the login of a request and judges it. A permitted request on a connection that has logged in before needs no promise and no hash. */

import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { type Login, NO_LOGIN, OPEN_LOGIN } from "../../../base/access/model.js";
import { JangadaError } from "../../../base/errors.js";
import { limits, loginLimits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { Broker } from "../../../replica/broker.js";
import type { ClusterControl } from "../../../replica/cluster-control.js";
import { certificateOf } from "../../../services/security/client-certificate.js";
import type { Credentials } from "../../../services/security/credentials.js";
import type { Gate } from "../../../services/security/gate.js";
import { type Ticket, Tickets } from "../../../services/security/tickets.js";
import { cookieName, cookieValue, credentialsOf } from "./headers.js";
import { assertMet, isRefusal } from "./requirement.js";

type Request = Pick<IncomingMessage, "headers" | "socket">;

interface GuardOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly cluster: ClusterControl;
  readonly cors: { takesCookies(headers: IncomingHttpHeaders): boolean };
  readonly gate: Gate;
}

/** The latest login of a connection. A proxy sends the requests of many users over one, so the header is compared each time. */
interface Proved {
  readonly header: string;
  readonly isAuthorization: boolean;
  readonly login: Login;
  /** By the monotonic clock, for the login of a service: a busy connection must not keep a password that the service has dropped. */
  readonly untilMs: number | null;
}

/** Stands for the header of a request that has only its certificate. No header has a line end. */
const CERTIFICATE_ONLY = "\n";

export class Guard {
  readonly tickets: Tickets;
  readonly #context: GuardOptions;
  /** The logins of tickets, and those that edges have proved. By request: the next one on a connection has no ticket. */
  readonly #given = new WeakMap<Request, Login>();
  readonly #proved = new WeakMap<Socket, Proved>();
  /** A request is judged again after its waits, and must not depend on the login service a second time. */
  readonly #answered = new WeakMap<Request, Login>();

  constructor(context: GuardOptions) {
    this.#context = context;
    this.tickets = new Tickets(() => context.broker.state.access, { nowMs: () => context.gate.nowMs() });
  }

  /** The login of a request where nothing has to be verified. It may have ended since; then it has no rights. */
  knownLogin(request: Request): Login | undefined {
    if (this.#context.gate.isOpen) return OPEN_LOGIN;
    const header = this.#headerOf(request);
    if (header === "") return NO_LOGIN;
    const proved = this.#proved.get(request.socket);
    // Otherwise a cookie sent as Authorization would pass for a proof, and could be traded for one that outlives its logout.
    const isSame =
      proved?.header === header && proved.isAuthorization === Boolean(request.headers.authorization);
    if (isSame && proved.untilMs === null) return proved.login;
    const answered = this.#answered.get(request);
    if (answered !== undefined || !isSame || (proved.untilMs ?? 0) <= this.#context.clock.monotonicMs())
      return answered;
    this.#answered.set(request, proved.login);
    return proved.login;
  }

  /** Logs the request in and returns `judge(login)`. `judge` throws to refuse, and may then be called again with newer rules. */
  admit<Result>(request: Request, judge: (login: Login) => Result): Promise<Result> {
    return this.#withFreshRules(async () => judge(await this.#logIn(request)));
  }

  /** Rejects as `Gate.logIn` does, and also where the proof is right but the login is not admitted. */
  async verify(credentials: Credentials, address: string): Promise<Login> {
    const { gate } = this.#context;
    const login = await gate.logIn(credentials, address);
    assertMet(gate, login, "admission");
    return login;
  }

  /** From here on `admit` judges the request by the ticket's login, whatever its headers say. Rejects with `login_failed`. */
  takeTicket(request: Request, value: string): Promise<Ticket> {
    const { gate } = this.#context;
    return this.#withFreshRules(async () => {
      const ticket = this.tickets.read(value);
      await gate.authenticator.withdrawals?.lookUpKey(ticket.login);
      if (!gate.admits(ticket.login))
        throw new JangadaError(
          "login_failed",
          "the login that made the ticket has ended; ask for a new ticket",
        );
      this.#given.set(request, ticket.login);
      return ticket;
    });
  }

  /** From here on `admit` judges the request by the login that an edge has proved, also if this node is open and the edge is not. */
  takeLogin(request: Request, login: Login): void {
    this.#given.set(request, login);
  }

  /** Whether the request has needed no login: at this node, or at the edge that has passed it on. */
  isOpenTo(request: Request): boolean {
    return this.#context.gate.isOpen || this.#given.get(request)?.by === "open";
  }

  givenLogin(request: Request): Login | undefined {
    return this.#given.get(request);
  }

  /** Whether the request is the local administrator's. For an open node, whose gate looks at no credentials. */
  async hasLocalSecret({ headers, socket }: Request): Promise<boolean> {
    if (headers.authorization === undefined) return false;
    const { authenticator } = this.#context.gate;
    try {
      const login = await authenticator.verify(
        credentialsOf(headers.authorization),
        socket.remoteAddress ?? "",
      );
      return login.by === "local";
    } catch (error) {
      if (isRefusal(error)) return false;
      throw error;
    }
  }

  /** Repeats a refused attempt if this node was behind: a user or a grant that another node has just acknowledged counts here too. */
  async #withFreshRules<Result>(attempt: () => Result | Promise<Result>): Promise<Result> {
    const { broker } = this.#context;
    const { revision } = broker.state.access;
    try {
      return await attempt();
    } catch (error) {
      if (isRefusal(error)) await this.catchUp();
      if (!isRefusal(error) || broker.state.access.revision === revision) throw error;
      return attempt();
    }
  }

  /** Waits for the newest rules, but only briefly: a node that is cut off answers by the rules that it has. */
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
    // A browser sends both unasked, also for the pages of other sites.
    const unasked = cookie || (certificateOf(socket) === null ? "" : CERTIFICATE_ONLY);
    return unasked !== "" && this.#context.cors.takesCookies(headers) ? unasked : "";
  }

  async #logIn(request: Request): Promise<Login> {
    const { gate } = this.#context;
    const given = this.#given.get(request);
    if (given !== undefined) {
      // An edge may have proved the login with a key that is newer than this node's set.
      await gate.authenticator.withdrawals?.lookUpKey(given);
      return given;
    }
    const known = this.knownLogin(request);
    if (known !== undefined && (known === NO_LOGIN || gate.admits(known))) return known;
    const { headers, socket } = request;
    const header = this.#headerOf(request);
    const address = socket.remoteAddress ?? "";
    // Otherwise guesses through a proxy would be compared with the cached header and bypass the throttle.
    this.#proved.delete(socket);
    const isAuthorization = Boolean(headers.authorization);
    const login = await (isAuthorization
      ? this.verify(credentialsOf(header), address)
      : this.#logInUnasked(header, socket, address));
    const isAnswered = isAuthorization && login.by === "service";
    if (isAnswered) this.#answered.set(request, login);
    const untilMs = isAnswered ? this.#context.clock.monotonicMs() + loginLimits.connectionCacheMs : null;
    if (login.user !== "") this.#proved.set(socket, { header, isAuthorization, login, untilMs });
    return login;
  }

  /** A cookie stands for a password or a token, so it counts before the certificate. */
  async #logInUnasked(header: string, socket: Socket, address: string): Promise<Login> {
    const login = await this.#logInByCookie(header, address);
    const certificate = header === "" ? null : certificateOf(socket);
    return login === NO_LOGIN && certificate !== null ? this.verify(certificate, address) : login;
  }

  /** The browser sends a stale cookie unasked, so it counts as none and public topics stay readable. */
  async #logInByCookie(header: string, address: string): Promise<Login> {
    const { broker } = this.#context;
    const value = cookieValue(header, cookieName(broker.state.access.key));
    if (value === undefined) return NO_LOGIN;
    try {
      return await this.#withFreshRules(() => this.verify({ kind: "cookie", value }, address));
    } catch (error) {
      if (isRefusal(error)) return NO_LOGIN;
      throw error;
    }
  }
}
