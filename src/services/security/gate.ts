/**
 * The protocol servers' single entry point to access control: authentication, permissions and change
 * notifications.
 */
import { ANONYMOUS_IDENTITY, allowsDelayed, type Identity, OPEN_IDENTITY } from "../../base/access/model.ts";
import { NO_PERMISSIONS, type Permissions } from "../../base/access/permissions.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { AccessListener, NodeBroker } from "../../replica/broker.ts";
import type { Authenticator, Credentials } from "./credentials.ts";
import { describeRevocation } from "./revoke-tokens.ts";
import { TokenObserver } from "./token-observer.ts";
import { UsageTracker } from "./usage.ts";

export interface GateOptions {
  readonly broker: Pick<NodeBroker, "state" | "listenToAccess" | "submit" | "nowMs">;
  readonly authenticator: Authenticator;
  /** The clock whose wall-clock time (`nowMs`) determines when identities expire. */
  readonly clock: Clock;
  /**
   * Whether the node skips authentication until the first user is created. True if it listens on loopback or
   * has `--allow-anonymous`.
   */
  readonly startsOpen: boolean;
  /** Whether the login service's users may plan messages beyond their expiry (`--login-allow-delayed`). */
  readonly serviceAllowsDelayed?: boolean;
}

/**
 * The maximum interval between checks of whether a client's credentials have expired. A single long timer is
 * not enough, because expiry follows the wall clock, which may jump.
 */
const EXPIRY_LOOK_MS = 60_000;

export class Gate {
  readonly authenticator: Authenticator;
  readonly usage: UsageTracker;
  readonly #options: GateOptions;
  /**
   * Caches the permissions of clients that have no MQTT client id, such as HTTP clients. Their permissions
   * would otherwise be computed again for every request.
   */
  #withoutClientId = new WeakMap<Identity, Permissions>();

  constructor(options: GateOptions) {
    this.#options = options;
    this.authenticator = options.authenticator;
    const observer = new TokenObserver(options.broker, options.clock);
    this.authenticator.onToken?.((issuer, token) => observer.observe(issuer, token));
    this.usage = new UsageTracker(options.clock);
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
  logIn(credentials: Credentials | null, address: string): Identity | Promise<Identity> {
    if (this.isOpen) return OPEN_IDENTITY;
    return credentials === null ? ANONYMOUS_IDENTITY : this.authenticator.verify(credentials, address);
  }

  admits(identity: Identity): boolean {
    const isRevocable = identity.by === "token" || identity.by === "certificate";
    if (this.#isExpired(identity) || (isRevocable && this.isWithdrawn(identity))) return false;
    return this.#options.broker.state.access.admits(identity);
  }

  /** Returns whether an identity's token or certificate was revoked, or its token's signing key was withdrawn. */
  isWithdrawn(identity: Identity): boolean {
    const { access } = this.#options.broker.state;
    if (access.revocations.mayApplyTo(identity)) return true;
    return access.isRevoked(identity) || this.authenticator.withdrawals?.isWithdrawn(identity) === true;
  }

  /** Explains why an identity is not admitted, if the cause is a revocation or a deny rule. */
  whyRefused(identity: Identity): string | undefined {
    const { access } = this.#options.broker.state;
    const [revocation] = access.revocations.allOf(identity);
    if (revocation !== undefined) return describeRevocation(revocation, identity, this.nowMs());
    if (identity.hasPartialChain && access.revocations.mayApplyTo(identity))
      return "the client certificate's intermediate CAs cannot be checked for revocations; connect again with a new TLS session, and send only its current intermediates, in order";
    if (!access.mayMissDenial(identity)) return undefined;
    return identity.groupsAsOf === 0
      ? "the token's issuer left its groups out, so the deny rules of groups cannot be checked; have it send only the application's groups, or use roles"
      : "the ticket is older than a deny rule that may apply to it; ask for a new ticket";
  }

  /** Returns whether a client may revoke the tokens of at least one issuer. */
  isRevoker(identity: Identity): boolean {
    if (!this.admits(identity)) return false;
    const { access } = this.#options.broker.state;
    return [...access.issuers()].some(({ name }) => access.mayRevokeTokens(identity, name));
  }

  /** Returns whether the administrator lets an identity's delayed messages and schedules outlive it. */
  mayOutlive({ by, issuer }: Identity): boolean {
    if (by === "service") return this.#options.serviceAllowsDelayed === true;
    const stored = this.#options.broker.state.access.issuer(issuer);
    return stored !== undefined && allowsDelayed(stored);
  }

  /** Returns an identity's permissions. An expired or revoked identity has none. */
  permissionsOf(identity: Identity, clientId = ""): Permissions {
    if (this.#isExpired(identity)) return NO_PERMISSIONS;
    const known = clientId === "" ? this.#withoutClientId.get(identity) : undefined;
    if (known !== undefined) return known;
    const { access } = this.#options.broker.state;
    const permissions = this.admits(identity) ? access.permissionsOf(identity, clientId) : NO_PERMISSIONS;
    if (clientId === "") this.#withoutClientId.set(identity, permissions);
    return permissions;
  }

  /**
   * Calls `listener` when the access rules change (see `NodeBroker.listenToAccess`) or an issuer withdraws a
   * signing key.
   */
  onChange(listener: AccessListener): void {
    this.#options.broker.listenToAccess(listener);
    this.authenticator.withdrawals?.onWithdrawal(listener);
  }

  /** Runs `task` when the identity expires. Does nothing if it has no expiry. */
  atExpiry(identity: Identity, task: () => void): Cancel {
    if (identity.expiresAtMs === 0) return nothing;
    const { clock } = this.#options;
    const wait = (): Cancel =>
      clock.after(Math.max(0, Math.min(identity.expiresAtMs - clock.nowMs(), EXPIRY_LOOK_MS)), () => {
        if (this.#isExpired(identity)) task();
        else cancel = wait();
      });
    let cancel = wait();
    return () => cancel();
  }

  #isExpired({ expiresAtMs }: Identity): boolean {
    return expiresAtMs !== 0 && expiresAtMs <= this.#options.clock.nowMs();
  }
}

function nothing(): void {}
