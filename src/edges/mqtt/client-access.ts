/** The login of one connection: its rights as they change, and its part of the user's limits. */

import type { Login } from "../../access/model.js";
import type { Rights } from "../../access/rights.js";
import type { Cancel } from "../../runtime/clock.js";
import { type Account, hasRates } from "../../security/usage.js";
import type { Client } from "./client.js";
import type { Connection } from "./connection.js";
import { Pacer } from "./pacer.js";
import { PacketType } from "./packets/protocol.js";

export class ClientAccess {
  readonly login: Login;
  rights: Rights;
  readonly #connection: Connection;
  readonly #cancelExpiry: Cancel;
  #pacer: Pacer | null = null;
  /** As counted in the account. */
  #subscriptions = 0;

  /** Counts as a connection of the user until `end`. */
  constructor(connection: Connection, login: Login, rights: Rights) {
    this.login = login;
    this.rights = rights;
    this.#connection = connection;
    this.account.connections += 1;
    this.#cancelExpiry = connection.context.gate.atExpiry(login, () =>
      connection.refuse("login_expired", "the login has expired: connect again with a new one"),
    );
  }

  get account(): Account {
    return this.#connection.context.gate.usage.of(this.login.user, this.rights.limits);
  }

  countSubscriptions(count: number): void {
    this.account.subscriptions += count - this.#subscriptions;
    this.#subscriptions = count;
  }

  /** Publishes wait for their turn. */
  get isPacing(): boolean {
    return this.#pacer?.isWaiting === true;
  }

  /** The pacer, if a packet of this type has to go through it. */
  pacerFor(client: Client, type: number): Pacer | null {
    if (type === PacketType.Publish && hasRates(this.rights.limits)) this.#pacer ??= new Pacer(client);
    return type === PacketType.Publish || type === PacketType.Disconnect ? this.#pacer : null;
  }

  /** The rules have changed. A client that lost a topic that it reads is disconnected; a gain widens its subscriptions. */
  renew(client: Client): void {
    const { gate } = client.context;
    const before = this.rights;
    this.rights = gate.rightsOf(this.login, client.id);
    if (
      !gate.admits(this.login) ||
      !client.standing().every(({ filter }) => this.rights.keeps(before, filter))
    ) {
      this.#connection.refuse(...REVOKED);
      return;
    }
    // Asking for the account also gives it the new limits.
    if (this.account.waitMs === 0 && this.isPacing) client.context.clock.soon(() => this.#pacer?.goOn());
    client.subscriptions.narrow(this.rights);
    client.rightsChanged();
  }

  end(): void {
    this.#cancelExpiry();
    this.#pacer?.stop();
    this.countSubscriptions(0);
    this.account.connections -= 1;
  }
}

export const REVOKED = ["not_authorized", "the login or a right in use has ended: connect again"] as const;
