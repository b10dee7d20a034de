/**
 * Checks the credentials in CONNECT (MQTT 5.0, 3.1.3.5 and 3.1.3.6), and the user's permissions and quotas.
 */

import type { Identity } from "../../base/access/model.ts";
import type { Permissions } from "../../base/access/permissions.ts";
import { denialReason } from "../../base/access/refusal-cause.ts";
import { ERROR_CODES, JangadaError } from "../../base/errors.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import { isTopicName } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { Hold as PresenceHold, PresenceRequest } from "../../services/presences.ts";
import { needsNoName } from "../../services/security/authenticator.ts";
import type { Credentials } from "../../services/security/credentials.ts";
import type { Gate } from "../../services/security/gate.ts";
import { awaitsFirstUser, NO_PROXIES, NO_USERS, refusesProxied } from "../../services/security/open-node.ts";
import type { UserAccount } from "../../services/security/usage.ts";
import type { Will } from "../../state-machine/command.ts";
import { nodeOfWorker } from "../../state-machine/effects.ts";
import { isPermitted } from "../../state-machine/refusals/permitted.ts";
import { type Connection, Pause } from "./connection.ts";
import type { ServerContext } from "./context.ts";
import { DELAYED_PREFIX } from "./delayed-topic.ts";
import type { ConnectPacket } from "./packets/connect.ts";
import { PacketRefused } from "./packets/refusal.ts";
import { logRefused } from "./refusal-notices.ts";

/**
 * Authenticates a CONNECT, and then calls `onAuthenticated` or rejects the connection. If the check is
 * asynchronous, reading pauses, and `onWait` is called with the pending check. `onWait` may throw to reject
 * the connection.
 */
export function authenticateConnect(
  context: ServerContext,
  connection: Connection,
  connect: ConnectPacket,
  onWait: (check: Promise<unknown>) => void,
  onAuthenticated: (identity: Identity) => void,
): void {
  if (connection.channel.isProxied && refusesProxied(context.gate, context.allowAnonymous))
    throw new PacketRefused("not_authorized", NO_PROXIES);
  const logIn = (): Identity | Promise<Identity> => {
    const identity = context.gate.logIn(credentialsOf(context, connect, connection), connection.host);
    if (identity instanceof Promise) onWait(identity);
    return identity;
  };
  authenticate(connection, logIn, onAuthenticated);
}

/** Calls `onAuthenticated` with the result of `logIn`, or rejects the connection. Reading pauses while it waits. */
export function authenticate(
  connection: Connection,
  logIn: () => Identity | Promise<Identity>,
  onAuthenticated: (identity: Identity) => void,
): void {
  let identity: Identity | Promise<Identity>;
  try {
    identity = logIn();
  } catch (error) {
    throw toPacketError(error);
  }
  if (!(identity instanceof Promise)) {
    onAuthenticated(identity);
    return;
  }
  connection.pause(Pause.Opening);
  const resume = (step: () => void): void => {
    if (connection.isOpen) connection.attempt(step);
  };
  identity.then(
    (proved) => resume(() => onAuthenticated(proved)),
    (error) =>
      resume(() => {
        throw toPacketError(error);
      }),
  );
}

/**
 * Chooses the credentials with which to authenticate a CONNECT, or returns `null` for an anonymous client.
 * Many devices send placeholders when no login is configured. As in mosquitto, these are ignored:
 *
 * - A password without a user name, unless an external authentication service could check it.
 * - A password next to a client certificate, unless the named user really has a password.
 * - With `--ignore-unknown-users`, any name whose user has no password.
 *
 * A password that looks like a JWT or the local administrator's secret is always used.
 */
function credentialsOf(
  { broker, gate, ignoreUnknownUsers }: ServerContext,
  connect: ConnectPacket,
  { channel }: Connection,
): Credentials | null {
  if (connect.authToken !== "") return { kind: "bearer", token: connect.authToken };
  if (connect.userName === null && connect.password === null) return channel.certificate;
  const user = connect.userName ?? "";
  const password = connect.password ?? new Uint8Array(0);
  const given = { kind: "password", user, password, clientId: connect.clientId } as const;
  if (needsNoName(password)) return given;
  const isNameless = user === "" && !(gate.hasLoginService && password.length > 0);
  const isMadeUp = ignoreUnknownUsers && !gate.hasLoginService && !broker.state.access.user(user)?.password;
  if (channel.certificate === null) return isNameless || isMadeUp ? null : given;
  return password.length > 0 && broker.state.access.user(user)?.password ? given : channel.certificate;
}

/**
 * Returns why authentication failed. The result is for operators only, because the client must not learn
 * which users exist.
 */
export function causeOfFailedAuthentication(
  context: ServerContext,
  connect: ConnectPacket,
  connection: Connection,
  authenticatedUser: string,
): string | undefined {
  const { broker, gate } = context;
  if (authenticatedUser !== "")
    return broker.state.access.user(authenticatedUser)?.blocked ? "user_blocked" : undefined;
  const given = credentialsOf(context, connect, connection);
  if (given?.kind !== "password" || needsNoName(given.password)) return undefined;
  const user = broker.state.access.user(given.user);
  if (gate.hasLoginService && !user?.password) return "refused_by_service";
  if (user === undefined) return broker.state.access.usesLoginService ? "no_login_service" : "unknown_user";
  return user.password === "" ? "user_without_password" : "wrong_password";
}

function toPacketError(error: unknown): unknown {
  return error instanceof JangadaError ? new PacketRefused(error.code, error.message) : error;
}

interface AuthenticationContext extends ServerContext {
  readonly clients: { get(id: string): { readonly user: string } | undefined };
}

/**
 * Calls `open` once it is known how many connections and subscriptions the connecting user has on this node.
 * If the node has several processes, the others may have to be asked first. `open` must then enforce the
 * user's quotas by calling `admit`.
 */
export function withQuotaUsage(
  context: AuthenticationContext,
  connection: Connection,
  { cleanStart }: ConnectPacket,
  clientId: string,
  identity: Identity,
  open: () => void,
): void {
  const { broker, gate } = context;
  if (gate.usage.sharing === null || replacesOwn(context, clientId, identity)) {
    open();
    return;
  }
  const wanted = {
    connections: 1,
    subscriptions: cleanStart ? 0 : persistentSubscriptionCount(broker, clientId),
  };
  const waiting = gate.usage.withCapacity(
    identity.user,
    gate.permissionsOf(identity, clientId).limits,
    wanted,
    () => {
      if (connection.isOpen) connection.attempt(open);
    },
  );
  if (waiting instanceof Promise) connection.pause(Pause.Opening);
}

/**
 * Returns whether the same user is already connected to this node with this client id, possibly in another
 * worker process. The new connection then replaces the old one, so the user needs no additional quota for it.
 */
function replacesOwn(
  { broker, gate, clients }: AuthenticationContext,
  clientId: string,
  { user }: Identity,
): boolean {
  if (clients.get(clientId)?.user === user) return true;
  const session = gate.usage.sharing === null ? undefined : broker.state.sessions.byClientId(clientId);
  if (!session?.owner || session.identity.user !== user) return false;
  const here = broker.status().nodeId;
  const there = session.owner.node;
  return here !== there && (nodeOfWorker(here) ?? here) === (nodeOfWorker(there) ?? there);
}

function persistentSubscriptionCount(broker: NodeBroker, clientId: string): number {
  return broker.state.sessions.byClientId(clientId)?.activeCount ?? 0;
}

/**
 * Checks that an authenticated client may connect and is within its user's quotas. Throws `PacketRefused`
 * otherwise. Whether its client id belongs to another user is checked later, by the state machine, which also
 * checks the identity again.
 */
export function admit(
  context: AuthenticationContext,
  connection: Connection,
  { cleanStart, expirySeconds }: ConnectPacket,
  clientId: string,
  identity: Identity,
): ClientAccess {
  const { broker, gate } = context;
  if (!gate.admits(identity)) {
    const code = identity.user === "" ? "login_required" : "login_failed";
    if (code === "login_required" && awaitsFirstUser(gate)) throw new PacketRefused(code, NO_USERS);
    throw new PacketRefused(code, gate.whyRefused(identity) ?? ERROR_CODES[code]);
  }
  const permissions = gate.permissionsOf(identity, clientId);
  if (!replacesOwn(context, clientId, identity)) {
    const account = gate.usage.of(identity.user, permissions.limits);
    assertQuota(account, "connections", 1);
    if (expirySeconds > 0) assertSessionQuota(broker, account, clientId);
    // A resumed session brings back its subscriptions, so check that they fit the user's quota. Make an
    // exception if the user has no other subscriptions. A user whose only session has 20 subscriptions can
    // thus still connect after the quota is lowered to 10.
    const resumedCount =
      cleanStart || account.used("subscriptions") === 0 ? 0 : persistentSubscriptionCount(broker, clientId);
    if (resumedCount > 0) assertQuota(account, "subscriptions", resumedCount);
  }
  return new ClientAccess(gate, connection, identity, permissions);
}

/**
 * Throws if a new persistent session would exceed the user's connection quota. The user's offline sessions
 * count as connections here, because each holds a client id and a backlog.
 */
function assertSessionQuota(broker: NodeBroker, account: UserAccount, clientId: string): void {
  const { user, limits } = account;
  if (limits.connections === 0 || broker.state.sessions.byClientId(clientId)?.identity.user === user) return;
  const away = broker.state.sessions.awayOf(user);
  if (account.hasCapacity("connections", away + 1)) return;
  throw new PacketRefused(
    "quota_exceeded",
    `the user may have ${limits.connections} connections, and ${away} persistent sessions count as connections: use one of their client ids, or remove them with \`jangada sessions rm\``,
  );
}

/**
 * Returns the client's will message, or `null` if it has none or may not publish it. As in mosquitto, the
 * client is still accepted, because a lot of firmware always sets a will.
 */
export function allowedWill({ will }: ConnectPacket, id: string, access: ClientAccess): Will | null {
  return will !== null && isPermitted(access.permissions, will.topic, id) ? will : null;
}

/** Returns why no message can be published to a will's topic, or `null` if its name is valid. */
export function faultOfWillTopic({ topic }: Will): string | null {
  if (isTopicName(topic)) return null;
  return topic.startsWith(DELAYED_PREFIX)
    ? "a will is delayed by the Will Delay Interval of MQTT 5, not by a topic under $delayed/"
    : "topics under $ are the broker's own";
}

/** Logs a will that is forbidden, or that cannot be stored for the reason `invalidWill`. */
export function logRefusedWill(
  client: Parameters<typeof logRefused>[0] & { readonly access: ClientAccess },
  will: Will,
  invalidWill: string | undefined,
): void {
  const { topic } = will;
  const ofTopic = faultOfWillTopic(will);
  const code =
    ofTopic !== null ? "invalid_topic" : invalidWill === undefined ? "not_authorized" : "invalid_payload";
  const detail =
    ofTopic ??
    invalidWill ??
    denialReason(client.access.permissions, "write", topic) ??
    "no grant allows the client to write the will's topic";
  logRefused(client, code, { detail, topic }, "will_refused");
}

function assertQuota(account: UserAccount, kind: "connections" | "subscriptions", more: number): void {
  if (account.hasCapacity(kind, more)) return;
  throw new PacketRefused("quota_exceeded", `the user may have ${account.limits[kind]} ${kind} on this node`);
}

/** The identity of one connection, its current permissions, and its usage of the user's quotas. */
export class ClientAccess {
  identity: Identity;
  permissions: Permissions;
  readonly #gate: Gate;
  readonly #connection: Connection;
  #cancelExpiry: Cancel;
  #presence: { readonly request: PresenceRequest; readonly hold: PresenceHold } | null = null;
  /** The number of this connection's subscriptions that are counted towards the user's quota. */
  #subscriptions = 0;

  /** Counts the connection towards the user's quota until `end` is called. */
  constructor(gate: Gate, connection: Connection, identity: Identity, permissions: Permissions) {
    this.identity = identity;
    this.permissions = permissions;
    this.#gate = gate;
    this.#connection = connection;
    this.account.connections += 1;
    this.#cancelExpiry = this.#closeAtExpiry();
  }

  /** Replaces the identity with another of the same user. Throws `PacketRefused` if that may not be present. */
  renew(presences: ServerContext["presences"], identity: Identity, clientId: string): void {
    this.identity = identity;
    this.permissions = this.#gate.permissionsOf(identity, clientId);
    this.#cancelExpiry();
    this.#cancelExpiry = this.#closeAtExpiry();
    if (this.#presence === null) return;
    const { request, hold } = this.#presence;
    if (!this.permissions.mayWrite(request.topic, clientId))
      throw new PacketRefused(
        "not_authorized",
        "the new token may not write the topic of the client's presence",
      );
    // The new hold comes first, so that the client is never shown as gone.
    this.hold(presences, request, clientId);
    hold.release();
  }

  #closeAtExpiry(): Cancel {
    return this.#gate.atExpiry(this.identity, () =>
      this.#connection.refuse("login_expired", "the credentials have expired: connect again with new ones"),
    );
  }

  get account(): UserAccount {
    return this.#gate.usage.of(this.identity.user, this.permissions.limits);
  }

  countSubscriptions(count: number): void {
    this.account.subscriptions += count - this.#subscriptions;
    this.#subscriptions = count;
  }

  /**
   * Announces that the client is online, with a retained message on the topic in `request`. The announcement
   * is withdrawn when `end` is called.
   */
  hold(presences: ServerContext["presences"], request: PresenceRequest, clientId: string): void {
    const ended = (): void =>
      this.#connection.refuse("not_authorized", "the permission to write its presence topic was revoked");
    this.#presence = {
      request,
      hold: presences.hold({ ...request, identity: this.identity, clientId, ended }),
    };
  }

  end(): void {
    this.#presence?.hold.release();
    this.#cancelExpiry();
    this.countSubscriptions(0);
    this.account.connections -= 1;
  }
}
