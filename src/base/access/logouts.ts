/**
 * Tracks session cookies that were revoked by a logout and have not expired yet. Only the state machine
 * modifies this state.
 */
import { limits } from "../limits/limits.ts";
import type { Identity } from "./model.ts";

export interface Logout {
  /** The identifier of the revoked cookie, as in `Identity.cookie`. */
  readonly cookie: string;
  /**
   * The version number of the access rules at this logout. Session cookies carry the version at which they
   * were issued, so this tells which cookies are older than the logout.
   */
  readonly revision: number;
}

export interface UserLogouts {
  /** The user's most recent logouts, oldest first. */
  readonly recent: readonly Logout[];
  /**
   * Revokes all of this user's login cookies with a lower revision number. A cookie carries the revision that
   * the access rules had when it was issued.
   *
   * Only the latest logouts are remembered individually. This cutoff keeps the cookies of earlier logouts
   * from becoming valid again.
   */
  readonly endsBefore: number;
  /**
   * The time by which all session cookies that this user has logged out of will have expired. The logouts
   * need not be remembered after that.
   */
  readonly untilMs: number;
}

const NONE: UserLogouts = { recent: [], endsBefore: 0, untilMs: 0 };

export class Logouts {
  readonly #byUser = new Map<string, UserLogouts>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  users(): Iterable<string> {
    return this.#byUser.keys();
  }

  of(user: string): UserLogouts | undefined {
    return this.#byUser.get(user);
  }

  /** Returns whether the identity was authenticated with a cookie that a logout has revoked. */
  has({ user, cookie, revision }: Pick<Identity, "user" | "cookie" | "revision">): boolean {
    if (cookie === undefined) return false;
    const { recent, endsBefore } = this.#byUser.get(user) ?? NONE;
    return revision < endsBefore || recent.some((logout) => logout.cookie === cookie);
  }

  add(user: string, logout: Logout, expiresAtMs: number): void {
    const before = this.#byUser.get(user) ?? NONE;
    const recent = [...before.recent, logout];
    const dropped = recent.length > limits.logoutsPerUserMax ? recent.shift() : undefined;
    const endsBefore = dropped?.revision ?? before.endsBefore;
    this.set(user, { recent, endsBefore, untilMs: Math.max(before.untilMs, expiresAtMs) });
  }

  /** Replaces the logout record of a user, or deletes it if `logouts` is `undefined`. */
  set(user: string, logouts: UserLogouts | undefined): void {
    this.#size += (logouts ?? NONE).recent.length - (this.#byUser.get(user) ?? NONE).recent.length;
    if (logouts === undefined) this.#byUser.delete(user);
    else this.#byUser.set(user, logouts);
  }

  /** Removes the records of users whose revoked cookies have all expired, and returns those users' names. */
  expire(nowMs: number): readonly string[] {
    const users: string[] = [];
    for (const [user, { untilMs }] of this.#byUser)
      if (untilMs + limits.logoutMarginMs <= nowMs) users.push(user);
    for (const user of users) this.set(user, undefined);
    return users;
  }
}
