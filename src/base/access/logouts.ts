/** The cookies that were logged out and have not expired yet. Only the state machine changes them. */
import { limits } from "../limits/limits.js";
import type { Login } from "./model.js";

export interface Logout {
  /** As in `Login`. */
  readonly cookie: string;
  /** The revision of the rules that this logout made. */
  readonly revision: number;
}

export interface UserLogouts {
  /** Oldest first. */
  readonly recent: readonly Logout[];
  /** Stands for the logouts that had no room: every cookie from before this revision has ended. */
  readonly endsBefore: number;
  /** By then all these cookies have expired. */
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

  /** Whether the login came by a cookie that was logged out. */
  has({ user, cookie, revision }: Pick<Login, "user" | "cookie" | "revision">): boolean {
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

  /** `undefined` forgets the user. */
  set(user: string, logouts: UserLogouts | undefined): void {
    this.#size += (logouts ?? NONE).recent.length - (this.#byUser.get(user) ?? NONE).recent.length;
    if (logouts === undefined) this.#byUser.delete(user);
    else this.#byUser.set(user, logouts);
  }

  /** Forgets the users whose logged-out cookies have all expired, and returns their names. */
  expire(nowMs: number): readonly string[] {
    const users: string[] = [];
    for (const [user, { untilMs }] of this.#byUser)
      if (untilMs + limits.logoutMarginMs <= nowMs) users.push(user);
    for (const user of users) this.set(user, undefined);
    return users;
  }
}
