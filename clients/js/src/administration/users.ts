/** Manages users, and the groups that they are in. */

import { hasCode, JangadaError } from "../base/errors.ts";
import type { Lifetime } from "../base/lifetime.ts";
import { checkOptions } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import type { Credentials } from "../credentials/credentials.ts";
import { awaitRemoval, type Cancellable, json, paged, type Send, signalOf } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import { FORCEABLE, type Forceable, logWarnings } from "./access.ts";
import type { Optional } from "./consumer-types.ts";

export interface User extends Wire.User {}

/** A user's password and groups. Omitted settings are left unchanged. */
export interface UserSettings
  extends Pick<Wire.UserChange, "password">,
    Optional<Pick<Wire.UserChange, "groups">> {}

export interface UserChange extends UserSettings, Optional<Omit<Wire.UserChange, keyof UserSettings>> {}

export interface ChangedUser extends Omit<Wire.ChangedUser, "closed"> {}

const PATH = "access/users";
const USER = { name: "string", groups: "object" } as const;
const ADMINS = "@admins";

export class Users {
  readonly #send: Send;
  readonly #lifetime: Lifetime;
  readonly #own: Credentials;

  constructor(send: Send, lifetime: Lifetime, own: Credentials) {
    this.#send = send;
    this.#lifetime = lifetime;
    this.#own = own;
  }

  /**
   * Creates a user, or updates only the settings that differ, so that repeating the call does not log the
   * user out. The first user permanently turns on access control, and joins `@admins` if it is named `admin`.
   */
  async set(name: string, settings: UserSettings = {}, options: Cancellable = {}): Promise<User> {
    // `set` looks the user up, and then creates or updates it. Track these requests as one operation, so that
    // the client's `close()` does not finish between them.
    return this.#lifetime.run(signalOf("users.set", options), (signal) =>
      this.#set(name, settings, { signal }),
    );
  }

  async #set(name: string, settings: UserSettings, options: Cancellable): Promise<User> {
    checkPassword(settings);
    let user = await this.#find(name, options);
    try {
      if (user === undefined) return await this.create(name, { password: null, ...settings }, options);
    } catch (failure) {
      if (!hasCode(failure, "user_exists")) throw failure;
      user = await this.get(name, options);
    }
    const { password, groups: given = user.groups, ...others } = settings;
    // Keep administrators in `@admins` when they update their own user, even if `settings.groups` omits that
    // group. For example, a setup script creates the user `admin`, who joins `@admins` automatically. Running
    // the same script again must not remove that user from the group.
    const keepsAdmin = name === this.#own.user && user.groups.includes(ADMINS);
    const groups = [...new Set(keepsAdmin ? [...given, ADMINS] : given)].sort();
    const changes = {
      ...others,
      ...(JSON.stringify(groups) !== JSON.stringify(user.groups) && { groups }),
      ...(password !== undefined && !(await this.#hasPassword(user, password, options)) && { password }),
    };
    return Object.keys(changes).length === 0 ? user : this.change(name, changes, options);
  }

  /**
   * Creates a user. If `password` is omitted, the node generates one. The first user permanently turns on access
   * control, and joins `@admins` if it is named `admin`. Throws `user_exists`.
   */
  async create(name: string, settings: UserSettings = {}, options: Forceable = {}): Promise<ChangedUser> {
    checkOptions("users.create", options, FORCEABLE);
    const { force, signal } = options;
    checkPassword(settings);
    const response = await this.#send({
      method: "POST",
      path: PATH,
      query: { force },
      ...json({ ...settings, name }),
      signal,
    });
    logWarnings(response);
    return { ...userIn(response), hasPassword: settings.password !== null, blocked: false };
  }

  /**
   * Updates a user. Setting a password logs the user out, even if the password is unchanged. Throws
   * `user_not_found`.
   */
  async change(name: string, changes: UserChange, options: Forceable = {}): Promise<ChangedUser> {
    checkOptions("users.change", options, FORCEABLE);
    const { force, signal } = options;
    checkPassword(changes);
    return userIn(
      await this.#send({ method: "PATCH", path: PATH, query: { name, force }, ...json(changes), signal }),
    );
  }

  /** Returns the user with this name. Throws `user_not_found`. */
  async get(name: string, options: Cancellable = {}): Promise<User> {
    const user = await this.#find(name, options);
    if (user !== undefined) return user;
    throw new JangadaError("user_not_found", `there is no user ${JSON.stringify(name)}`, { status: 404 });
  }

  /**
   * Yields the users whose names start with `prefix`, sorted by name. If `group` is set, yields only members
   * of that group.
   */
  async *list(
    prefix = "",
    { group, signal }: Cancellable & { readonly group?: string } = {},
  ): AsyncGenerator<User, void, void> {
    const request = { path: PATH, query: { prefix }, signal };
    for await (const user of paged<User>(this.#send, request, "users", USER, "after"))
      if (group === undefined || user.groups.includes(group)) yield user;
  }

  /** Removes a user with its grants, limits and sessions. A blocked name stays blocked. Throws `user_not_found`. */
  async delete(name: string, options: Forceable = {}): Promise<void> {
    checkOptions("users.delete", options, FORCEABLE, "removes");
    const { force, signal } = options;
    return awaitRemoval(
      this.#send({ method: "DELETE", path: PATH, query: { name, force }, signal }),
      "user_not_found",
    );
  }

  /**
   * Returns the user called `name`, or `undefined` if there is none. It fetches the first user whose name
   * starts with `name`. The list is sorted, so an exact match always comes first.
   */
  async #find(name: string, { signal }: Cancellable): Promise<User | undefined> {
    const request = { path: PATH, query: { prefix: name, limit: 1 }, signal };
    const { value } = await paged<User>(this.#send, request, "users", USER).next();
    return value?.name === name ? value : undefined;
  }

  /**
   * Returns whether `password` is the user's current password. Hashes are salted, so this checks by
   * authenticating as the user.
   */
  async #hasPassword(user: User, password: string | null, { signal }: Cancellable): Promise<boolean> {
    if (password === null || !user.hasPassword) return password === null && !user.hasPassword;
    try {
      const credentials = { user: user.name, password, fetch: this.#own.fetch };
      const response = await this.#send({ method: "GET", path: "login", credentials, signal });
      return shaped<Wire.Identity>(response, { user: "any" }).user === user.name;
    } catch (failure) {
      if (hasCode(failure, "login_failed")) return false;
      throw failure;
    }
  }
}

function userIn(response: unknown): ChangedUser {
  const { name, hasPassword, groups, blocked, password } = shaped<ChangedUser>(response, USER);
  return { name, hasPassword, groups, blocked, ...(password !== undefined && { password }) };
}

/**
 * Throws if `password` is explicitly `undefined`, so that an unset environment variable is not mistaken for
 * an omitted password.
 */
function checkPassword(settings: UserSettings): void {
  if ("password" in settings && settings.password === undefined)
    throw new JangadaError("invalid_request", "the password is undefined: give one, or null for none");
}
