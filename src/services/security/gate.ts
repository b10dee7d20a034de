/**
 * The protocol servers' single entry point to access control: authentication, permissions and change
 * notifications.
 */
import { type Login, NO_LOGIN, OPEN_LOGIN } from "../../base/access/model.js";
import { NO_RIGHTS, type Rights } from "../../base/access/rights.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { AccessListener, Broker } from "../../replica/broker.js";
import type { Authenticator, Credentials } from "./credentials.js";
import { Usage } from "./usage.js";

export interface GateOptions {
  readonly broker: Pick<Broker, "state" | "listenToAccess">;
  readonly authenticator: Authenticator;
  /** The clock whose wall-clock time (`nowMs`) determines when identities expire. */
  readonly clock: Clock;
  /**
   * Whether the node skips authentication until the first user is created. True if it listens on loopback or
   * has `--allow-anonymous`.
   */
  readonly startsOpen: boolean;
}

/** The maximum interval between checks of an identity's expiry, which uses the wall clock and so may jump. */
const EXPIRY_LOOK_MS = 60_000;

export class Gate {
  readonly authenticator: Authenticator;
  readonly usage: Usage;
  readonly #options: GateOptions;
  /**
   * Caches the permissions of identities without a client id, because HTTP looks them up on every request.
   */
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

  /** Returns the current wall-clock time, against which identities expire. */
  nowMs(): number {
    return this.#options.clock.nowMs();
  }

  /**
   * Authenticates a client, and throws or rejects like `Authenticator.verify`. A node that does not require
   * authentication (`isOpen`) ignores the credentials.
   */
  logIn(credentials: Credentials | null, address: string): Login | Promise<Login> {
    if (this.isOpen) return OPEN_LOGIN;
    return credentials === null ? NO_LOGIN : this.authenticator.verify(credentials, address);
  }

  admits(login: Login): boolean {
    if (this.#isExpired(login) || this.authenticator.withdrawals?.isWithdrawn(login)) return false;
    return this.#options.broker.state.access.admits(login);
  }

  /** Returns an identity's permissions. An expired or revoked identity has none. */
  rightsOf(login: Login, clientId = ""): Rights {
    if (this.#isExpired(login)) return NO_RIGHTS;
    const known = clientId === "" ? this.#withoutClientId.get(login) : undefined;
    if (known !== undefined) return known;
    const { access } = this.#options.broker.state;
    const rights = this.admits(login) ? access.rightsOf(login, clientId) : NO_RIGHTS;
    if (clientId === "") this.#withoutClientId.set(login, rights);
    return rights;
  }

  /**
   * Calls `listener` when the access rules change (see `Broker.listenToAccess`) or an issuer withdraws a
   * signing key.
   */
  onChange(listener: AccessListener): void {
    this.#options.broker.listenToAccess(listener);
    this.authenticator.withdrawals?.onWithdrawal(listener);
  }

  /** Runs `task` when the identity expires. Does nothing if it has no expiry. */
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
