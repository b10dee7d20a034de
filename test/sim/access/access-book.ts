/**
 * Checks that each simulated user sends and receives only what its permissions allow. It reads the permissions from the
 * committed log, and shares no access code with the product.
 *
 * A publish must be refused unless the user has write permission at that point in the log. A user may receive a message
 * only if the user had read permission at some time after both the message and the connection were committed.
 */
import type { AccessChange } from "../../../src/base/access/model.ts";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type { Command, PublishCommand } from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import { type Fact, identityOf } from "../checkers/ledger.ts";
import type { World } from "../world/world.ts";
import { guestReads, guestWrites } from "./sim-logins.ts";

interface Rules {
  /** Each grant is a string of the form "subject permission filter". */
  readonly grants: Set<string>;
  /** The deny rules, in the same form. */
  readonly denials: Set<string>;
  readonly groups: Map<string, readonly string[]>;
  readonly blocked: Set<string>;
}

/** A user's committed MQTT connection. Its client id is the user's name. */
interface Connection {
  readonly user: string;
  readonly willTopic: string;
  readonly version: number;
}

function hasRule(
  rules: ReadonlySet<string>,
  { groups }: Rules,
  user: string,
  right: string,
  topic: string,
): boolean {
  const subjects = [user, "@users", ...(groups.get(user) ?? [])];
  return [...rules].some((rule) => {
    const [to = "", named, filter = ""] = rule.split(" ");
    return named === right && subjects.includes(to) && filterMatches(filter, topic);
  });
}

function isBarred(rules: Rules, user: string, right: string, topic: string): boolean {
  return rules.blocked.has(user) || hasRule(rules.denials, rules, user, right, topic);
}

function permits(rules: Rules, user: string, right: string, topic: string): boolean {
  if (isBarred(rules, user, right, topic)) return false;
  return (
    (right === "write" && guestWrites(user).includes(topic)) ||
    hasRule(rules.grants, rules, user, right, topic)
  );
}

function change({ grants, denials, groups, blocked }: Rules, one: AccessChange): void {
  if (one.op === "deny") denials.add(`${one.to} ${one.right} ${one.filter}`);
  if (one.op === "undeny") denials.delete(`${one.to} ${one.right} ${one.filter}`);
  if (one.op === "grant") grants.add(`${one.to} ${one.right} ${one.filter}`);
  if (one.op === "revoke") grants.delete(`${one.to} ${one.right} ${one.filter}`);
  if (one.op !== "set-user") return;
  if (one.groups !== undefined) groups.set(one.name, one.groups);
  if (one.blocked === true) blocked.add(one.name);
  if (one.blocked === false) blocked.delete(one.name);
}

export class AccessBook {
  /** The positions that any member of the users' shared subscription has received. */
  readonly shared = new Set<number>();
  readonly #world: World;
  /** The access rules after each change. The array index is their version. */
  readonly #versions: Rules[] = [
    { grants: new Set(), denials: new Set(), groups: new Map(), blocked: new Set() },
  ];
  /** The rules version under which each message was committed, indexed by position - 1. */
  readonly #committedUnder: number[] = [];
  /** The version of the access rules at the last call of `appended`. A will's place in its batch is unknown, so it gets this older version. */
  #placedVersion = 0;
  /** The connections, keyed by the id of their will. */
  readonly #connections = new Map<string, Connection>();
  /** The id of the will in each user's latest CONNECT. */
  readonly #attempts = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
  }

  get version(): number {
    return this.#versions.length - 1;
  }

  get rules(): Rules {
    return this.#versions[this.version]!;
  }

  permitsAt(version: number, user: string, right: "read" | "write", topic: string): boolean {
    return permits(this.#versions[version]!, user, right, topic);
  }

  barsAt(version: number, user: string, topic: string): boolean {
    return isBarred(this.#versions[version]!, user, "read", topic);
  }

  applied(command: Command, result: CommandResult | undefined): void {
    if (command.kind === "publish" && result !== undefined) this.#published(command, result);
    if (result === undefined || result.kind === "failed") return;
    if (result.kind === "published" && result.firstPosition > this.#committedUnder.length) {
      this.appended(result.firstPosition - 1);
    } else if (command.kind === "change-access") {
      const before = this.rules;
      this.#versions.push(structuredClone(before));
      for (const one of command.changes) change(this.rules, one);
      if (this.rules.grants.size < before.grants.size) this.#world.counts["rights lost"] += 1;
      this.#world.tell("access", `version ${this.version}: ${JSON.stringify(command.changes)}`);
    } else if (command.kind === "open-session" && command.will !== null) {
      const { clientId: user, will } = command;
      const connection = { user, willTopic: will.topic, version: this.version };
      if (this.rules.groups.has(user)) this.#connections.set(identityOf(will), connection);
    } else if (command.kind === "open-session") {
      // The server removes a will that the user may not publish. Without that id, assume that this is the user's latest CONNECT.
      const { clientId: user } = command;
      const will = this.#attempts.get(user);
      if (will !== undefined && !this.#connections.has(will))
        this.#connections.set(will, { user, willTopic: "", version: this.version });
    }
  }

  /** Records that the user sends CONNECT with this will. */
  connects(user: string, will: string): void {
    this.#attempts.set(user, will);
  }

  /** Checks a publish against its user's write permission. The message id contains the user's name. */
  #published({ topic, messages }: PublishCommand, result: CommandResult): void {
    const id = identityOf(messages[0]!);
    const user = /^(\w+)-u\d+$/.exec(id)?.[1];
    if (user === undefined) return;
    const isPermitted = permits(this.rules, user, "write", topic);
    if (!isPermitted) this.#world.counts["publishes after a revocation"] += 1;
    const isRefused = result.kind === "failed" && result.code === "not_authorized";
    this.#world.check(
      isPermitted ? !isRefused : result.kind === "failed",
      () => `${id} of ${topic} is ${isPermitted ? "refused with" : "stored without"} the right`,
    );
  }

  /** Records the current version of the access rules for each new message, up to position `head`. */
  appended(head: number): void {
    while (this.#committedUnder.length < head) this.#committedUnder.push(this.#placedVersion);
    this.#placedVersion = this.version;
  }

  /** Returns whether a will that has become due may be published. */
  permitsWill(will: string): boolean {
    const connection = this.#connections.get(will);
    if (connection === undefined) return true;
    const { user, willTopic, version } = connection;
    const hasEnded = this.#versions.slice(version).some(({ blocked }) => blocked.has(user));
    if (!hasEnded && permits(this.rules, user, "write", willTopic)) return true;
    this.#world.counts["wills without the right"] += 1;
    return false;
  }

  /** Checks that the user may receive this message. `will` is the id of the connection's will, which identifies the connection. */
  received(will: string, { id, topic, position }: Fact): void {
    const { user, version } = this.#connections.get(will)!;
    const since = Math.max(version, this.#committedUnder[position - 1]!);
    const isAnswered = guestReads(user, will).includes(topic);
    const mayRead = (rules: Rules): boolean =>
      isAnswered ? !isBarred(rules, user, "read", topic) : permits(rules, user, "read", topic);
    this.#world.check(
      this.#versions.slice(since).some(mayRead),
      () => `${user} gets ${id} of ${topic} at ${position}, without the right since version ${since}`,
    );
  }
}
