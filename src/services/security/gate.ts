/** The protocol servers' one way to access control: logins, their rights, and notice of changes. */
import { type Login, NO_LOGIN, OPEN_LOGIN } from "../../base/access/model.js";
import { NO_RIGHTS, type Rights } from "../../base/access/rights.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { AccessListener, Broker } from "../../replica/broker.js";
import type { Authenticator, Credentials } from "./credentials.js";
import { Usage } from "./usage.js";

export interface GateOptions {
  readonly broker: Pick<Broker, "state" | "listenToAccess">;
  readonly authenticator: Authenticator;
  /** `nowMs` gives the date by which logins expire. */
  readonly clock: Clock;
  /** The node listens on loopback or has `--allow-anonymous`. This counts until there is a user. */
  readonly startsOpen: boolean;
}

/** An expiry is by the wall clock, which may jump, so it is looked at again after this long. */
const EXPIRY_LOOK_MS = 60_000;

export class Gate {
  readonly authenticator: Authenticator;
  readonly usage: Usage;
  readonly #options: GateOptions;
  /** HTTP asks with every request. */
  #withoutClientId = new WeakMap<Login, Rights>();

  constructor(options: GateOptions) {
    this.#options = options;
    this.authenticator = options.authenticator;
    this.usage = new Usage(options.clock);
    this.usage.revision = options.broker.state.access.revision;
    this.onChange(() => {
      this.#withoutClientId = new WeakMap();
      this.usage.revision = options.broker.state.access.revision;
    });
  }

  get isOpen(): boolean {
    return this.#options.startsOpen && !this.#options.broker.state.access.isClosed && !this.hasLoginService;
  }

  get hasLoginService(): boolean {
    return this.authenticator.hasService === true;
  }

  /** The date by which logins expire. */
  nowMs(): number {
    return this.#options.clock.nowMs();
  }

  /** Throws or rejects as `Authenticator.verify` does. An open node looks at no credentials. */
  logIn(credentials: Credentials | null, address: string): Login | Promise<Login> {
    if (this.isOpen) return OPEN_LOGIN;
    return credentials === null ? NO_LOGIN : this.authenticator.verify(credentials, address);
  }

  admits(login: Login): boolean {
    if (this.#isExpired(login) || this.authenticator.withdrawals?.isWithdrawn(login)) return false;
    return this.#options.broker.state.access.admits(login);
  }

  /** None for a login that is not admitted. */
  rightsOf(login: Login, clientId = ""): Rights {
    if (this.#isExpired(login)) return NO_RIGHTS;
    const known = clientId === "" ? this.#withoutClientId.get(login) : undefined;
    if (known !== undefined) return known;
    const { access } = this.#options.broker.state;
    const rights = this.admits(login) ? access.rightsOf(login, clientId) : NO_RIGHTS;
    if (clientId === "") this.#withoutClientId.set(login, rights);
    return rights;
  }

  /** As `Broker.listenToAccess`, and also when an issuer withdraws a key. */
  onChange(listener: AccessListener): void {
    this.#options.broker.listenToAccess(listener);
    this.authenticator.withdrawals?.onWithdrawal(listener);
  }

  /** Runs `task` when the login expires, if it ever does. */
  atExpiry(login: Login, task: () => void): Cancel {
    if (login.expiresAtMs === 0) return nothing;
    const { clock } = this.#options;
    const wait = (): Cancel =>
      clock.after(Math.max(0, Math.min(login.expiresAtMs - clock.nowMs(), EXPIRY_LOOK_MS)), () => {
        if (this.#isExpired(login)) task();
        else cancel = wait();
      });
    let cancel = wait();
    return () => cancel();
  }

  #isExpired({ expiresAtMs }: Login): boolean {
    return expiresAtMs !== 0 && expiresAtMs <= this.#options.clock.nowMs();
  }
}

function nothing(): void {}
