/**
 * Checks that the state machine handles MQTT sessions as the standard requires. A small model reads the committed log,
 * and tracks which clients are connected, when sessions end, and which wills are due. The run fails at the first entry
 * where the state machine and the model disagree.
 */

import { type Command, type Envelope, SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import type { Applied, CommandResult } from "../../../src/state-machine/effects.ts";
import { AccessBook } from "../access/access-book.ts";
import type { OrderBook } from "../order/order-book.ts";
import { provesStart } from "../presence/presence-book.ts";
import { Downtime } from "../time/downtime.ts";
import type { TimeBook } from "../time/time-book.ts";
import type { World } from "../world/world.ts";
import { identityOf, isDeadLetter } from "./ledger.ts";
import { ShareBook } from "./share-book.ts";

/** The parameters of a client's CONNECT. The id of its will identifies the connection. */
export interface Asked {
  readonly clientId: string;
  readonly will: string;
  readonly cleanStart: boolean;
  readonly expirySeconds: number;
  readonly delaySeconds: number;
}

/** One connection that was committed. */
export interface Stay {
  /** The session's unique number. */
  readonly session: number;
  readonly epoch: number;
  /** The expected Session Present flag. */
  readonly isPresent: boolean;
  /** Whether the session outlives its connection, as decided when the session began. */
  readonly isPersistent: boolean;
  /** The stream had reached at least this position when the connection began. */
  readonly openedAt: number;
  /** Whether the log has ended the connection. */
  isOver: boolean;
}

interface Session {
  readonly number: number;
  readonly clientId: string;
  readonly isPersistent: boolean;
  stay: Stay;
  /** The node that the session is connected to, or `null` if it is offline. */
  owner: string | null;
  expirySeconds: number;
  will: string | null;
  delaySeconds: number;
  /** When the session expires and its will is due, in log time, or `null` if that is not scheduled. */
  endsAtMs: number | null;
  willAtMs: number | null;
}

type Of<Kind extends Command["kind"]> = Extract<Command, { kind: Kind }>;

export class SessionBook {
  readonly name = "the log";
  readonly shares: ShareBook;
  readonly access: AccessBook;
  readonly #world: World;
  readonly #downtime = new Downtime();
  readonly #time: TimeBook;
  readonly #order: OrderBook;
  #timeMs = 0;
  /** The newest position before the current batch. */
  #head = 0;
  #sessions: Session[] = [];
  /** The current incarnation of each node. */
  readonly #incarnations = new Map<string, number>();
  /** The CONNECTs that were sent and the connections that were committed, both keyed by the id of their will. */
  readonly #asked = new Map<string, Asked>();
  readonly #stays = new Map<string, Stay>();
  /** The wills that were cancelled by DISCONNECT. */
  readonly #goodbyes = new Set<string>();
  /** The wills that the current batch must publish. */
  #willsDue: string[] = [];
  /** The wills that are due but not published yet, for example because the disk is full. `isSure` is false if the user lost the permission. */
  readonly #willsWaiting = new Map<string, { readonly clientId: string; isSure: boolean }>();
  /** Whether the disks were full for the current batch. */
  #lacksRoom = false;
  #mayWait = false;
  /** The wills that the checks accept either way, because their batch has several access changes and any of them may have ended the connection. */
  #willsUnsure: (string | null)[] = [];

  constructor(world: World, time: TimeBook, order: OrderBook) {
    this.#world = world;
    this.#time = time;
    this.#order = order;
    this.shares = new ShareBook(world);
    this.access = new AccessBook(world);
  }

  /** Records a CONNECT that a client is about to send. */
  asks(asked: Asked): void {
    this.#asked.set(asked.will, asked);
  }

  /** Records that a client sends DISCONNECT and cancels its will. */
  saysGoodbye(will: string): void {
    this.#goodbyes.add(will);
  }

  /** Returns the connection with this will, or `undefined` while it is not committed. */
  stayOf(will: string): Stay | undefined {
    return this.#stays.get(will);
  }

  /** The node of each connected client. */
  connections(): Map<string, string> {
    return new Map(
      this.#sessions.flatMap(({ clientId, owner }) => (owner === null ? [] : [[clientId, owner]])),
    );
  }

  /** Describes a will or session expiry that is still outstanding, or is `null` if there is none. */
  get lacks(): string | null {
    for (const [will, { isSure }] of this.#willsWaiting)
      if (isSure) return `the will ${will}, which has waited for room`;
    for (const { clientId, endsAtMs, willAtMs } of this.#sessions) {
      if (willAtMs !== null) return `the delayed will of ${clientId}`;
      if (endsAtMs !== null) return `the end of the session of ${clientId}`;
    }
    return null;
  }

  /** Checks a committed batch that took effect. */
  applied(envelope: Envelope, { results, effects }: Applied): void {
    this.#timeMs = Math.max(this.#timeMs, envelope.timeMs);
    this.#willsDue = [];
    this.#lacksRoom = envelope.lacksCapacity === true;
    this.#mayWait = this.#lacksRoom || this.#willsWaiting.size > 0;
    this.shares.begins();
    this.#letHappen();
    this.#willsUnsure = [];
    for (const [i, command] of envelope.commands.entries()) {
      this.#command(command, results[i], envelope);
      if (command.kind === "change-access") this.#revoke(envelope.commands.slice(i + 1), effects);
    }
    const appended = effects.flatMap((effect) => (effect.kind === "append" ? effect.messages : []));
    const published = appended.filter((message) => !isDeadLetter(message));
    this.#compareWills(published.map(identityOf).filter((id) => this.#isWill(id)));
    this.#head = appended.at(-1)?.position ?? this.#head;
    this.access.appended(this.#head);
    this.shares.ends(appended, this.#head);
  }

  /** Ends the connections that an access change has closed. `AccessBook` decides whether their wills may still be published. */
  #revoke(later: readonly Command[], effects: Applied["effects"]): void {
    for (const [will, waiting] of this.#willsWaiting) waiting.isSure &&= this.access.permitsWill(will);
    for (const effect of effects) {
      if (effect.kind !== "session-displaced" || effect.reason !== "revoked") continue;
      const session = this.#speaker(effect);
      if (session === undefined) continue;
      if (later.some(({ kind }) => kind === "change-access")) this.#willsUnsure.push(session.will);
      this.#disconnect(session);
    }
  }

  #isWill(id: string): boolean {
    return /^\w+-w\d+$/.test(id);
  }

  #compareWills(published: readonly string[]): void {
    const isSure = (will: string): boolean => !this.#willsUnsure.includes(will);
    for (const will of published.filter(isSure)) {
      if (this.#willsWaiting.delete(will)) {
        this.#world.check(!this.#lacksRoom, () => `the will ${will} is published without room`);
        continue;
      }
      this.#world.check(this.#willsDue.includes(will), () => `the will ${will} is published, and is not due`);
    }
    for (const will of this.#willsDue.filter(isSure)) {
      this.#world.check(published.includes(will), () => `the will ${will} is due, and is not published`);
    }
    for (const will of published) this.#willsWaiting.delete(will);
  }

  /** Expires sessions, and publishes the delayed wills that are due. When a session expires, its will is published even if it is not due yet. */
  #letHappen(): void {
    for (const session of [...this.#sessions]) {
      const { endsAtMs, willAtMs } = session;
      const endsMs = endsAtMs ?? Number.POSITIVE_INFINITY;
      if (endsMs <= this.#timeMs) {
        this.#world.counts["sessions expired"] += 1;
        this.#end(session);
      } else if (willAtMs !== null && willAtMs <= this.#timeMs) {
        session.willAtMs = null;
        this.#world.counts["delayed wills"] += 1;
        this.#publishWill(session);
      }
    }
  }

  #command(command: Command, result: CommandResult | undefined, envelope: Envelope): void {
    const { origin, incarnation } = envelope;
    this.access.applied(command, result);
    this.#countDowntime(command, result);
    if (provesStart(command, result)) this.#starts(origin, incarnation);
    switch (command.kind) {
      case "open-session":
        if (result?.kind === "opened") this.#open(command, result, origin);
        return;
      case "close-session":
        this.#close(command);
        return;
      case "node-down":
        if (this.#incarnations.get(command.node) === command.incarnation) this.#lose(command.node);
        return;
      case "subscribe":
        if (result?.kind === "subscribed") this.shares.subscribes(command, result);
        return;
      case "unsubscribe":
        if (result?.kind === "unsubscribed") this.shares.unsubscribes(command);
        return;
      case "set-share":
        if (result?.kind === "done") this.shares.keys.configures(command);
        return;
      case "progress":
        for (const entry of command.entries) if (this.#speaker(entry) !== undefined) this.shares.done(entry);
        return;
      default:
    }
  }

  #starts(node: string, incarnation: number): void {
    const known = this.#incarnations.get(node) ?? 0;
    if (known >= incarnation) return;
    this.#incarnations.set(node, incarnation);
    this.#lose(node);
  }

  /** Disconnects all sessions of a dead node. */
  #lose(node: string): void {
    for (const session of this.#sessions.filter(({ owner }) => owner === node)) this.#disconnect(session);
  }

  #open(command: Of<"open-session">, opened: Extract<CommandResult, { kind: "opened" }>, node: string): void {
    const { clientId, cleanStart, expirySeconds } = command;
    const will = command.will === null ? null : identityOf(command.will);
    const known = this.#sessions.find((session) => session.clientId === clientId);
    if (known !== undefined && known.owner !== null) this.#order.takesOver(will, known.will);
    const before = known === undefined ? undefined : this.#goesOn(known, cleanStart);
    this.#endWaitingOf(clientId);
    const isPresent = before !== undefined;
    const isTold = opened.present === isPresent;
    this.#world.check(
      isTold,
      () => `the session of ${clientId} is ${opened.present ? "" : "not "}there as ${will} connects`,
    );
    const isSame = before === undefined || before.number === opened.session;
    this.#world.check(
      isSame,
      () => `${clientId} gets session ${opened.session} instead of ${before?.number}`,
    );
    const isPersistent = before?.isPersistent ?? expirySeconds > 0;
    const stay: Stay = {
      session: opened.session,
      epoch: opened.epoch,
      isPresent,
      isPersistent,
      openedAt: this.#head,
      isOver: false,
    };
    if (will !== null) this.#connected(will, command, stay);
    const delaySeconds = command.will?.delaySeconds ?? 0;
    this.#sessions.push({
      number: opened.session,
      clientId,
      isPersistent,
      stay,
      owner: node,
      expirySeconds,
      will,
      delaySeconds,
      endsAtMs: null,
      willAtMs: null,
    });
  }

  /** Records a committed connection, and checks that it has the parameters of the client's CONNECT. */
  #connected(will: string, command: Of<"open-session">, stay: Stay): void {
    this.#stays.set(will, stay);
    const asked = this.#asked.get(will);
    if (asked === undefined) return;
    const isAsAsked =
      asked.cleanStart === command.cleanStart &&
      asked.expirySeconds === command.expirySeconds &&
      asked.delaySeconds === command.will?.delaySeconds;
    this.#world.check(isAsAsked, () => `what ${will} asks for as it connects is not what is committed`);
  }

  /** Returns the existing session if the new connection resumes it. Otherwise ends the session and returns `undefined`. */
  #goesOn(known: Session, cleanStart: boolean): Session | undefined {
    if (cleanStart || known.expirySeconds === 0) {
      if (cleanStart) this.#world.counts["clean starts"] += 1;
      this.#end(known);
      return undefined;
    }
    known.stay.isOver = true;
    if (known.owner !== null && known.delaySeconds === 0) this.#publishWill(known);
    else if (known.will !== null) this.#world.counts["delayed wills called off"] += 1;
    this.#sessions = this.#sessions.filter((session) => session !== known);
    return known;
  }

  #close(command: Of<"close-session">): void {
    const session = this.#speaker(command);
    if (session === undefined) return;
    const { will } = session;
    if (!command.withWill && will !== null) {
      const isWished = this.#goodbyes.has(will) || !this.#asked.has(will);
      this.#world.check(isWished, () => `the will ${will} is forgotten, and nobody said goodbye`);
      session.will = null;
    }
    if (command.expirySeconds !== null && session.expirySeconds > 0)
      session.expirySeconds = command.expirySeconds;
    this.#disconnect(session);
  }

  #speaker(of: { readonly session: number; readonly epoch: number }): Session | undefined {
    return this.#sessions.find(
      ({ number, stay, owner }) => number === of.session && stay.epoch === of.epoch && owner !== null,
    );
  }

  #countDowntime(command: Command, result: CommandResult | undefined): void {
    const shorten = this.#downtime.applied(command, result);
    if (shorten === null) return;
    for (const it of this.#sessions) {
      it.endsAtMs &&= shorten(it.endsAtMs - 1_000 * it.expirySeconds, it.endsAtMs);
      it.willAtMs &&= shorten(it.willAtMs - 1_000 * it.delaySeconds, it.willAtMs);
    }
  }

  #disconnect(session: Session): void {
    session.owner = null;
    session.stay.isOver = true;
    const { expirySeconds, delaySeconds, will } = session;
    if (expirySeconds === 0) {
      this.#end(session);
      return;
    }
    if (expirySeconds !== SESSION_NEVER_EXPIRES)
      session.endsAtMs = this.#time.begins(`the session of ${session.clientId}`, expirySeconds * 1_000);
    if (will === null) return;
    if (delaySeconds === 0) this.#publishWill(session);
    else session.willAtMs = this.#time.begins(`the delay of the will ${will}`, delaySeconds * 1_000);
  }

  #end(session: Session): void {
    session.stay.isOver = true;
    this.#publishWill(session);
    this.shares.gone(session.number);
    this.#sessions = this.#sessions.filter((other) => other !== session);
  }

  #publishWill(session: Session): void {
    const { will, clientId } = session;
    session.will = null;
    if (will === null || !this.access.permitsWill(will)) return;
    if (this.#mayWait) this.#willsWaiting.set(will, { clientId, isSure: !this.#willsUnsure.includes(will) });
    else this.#willsDue.push(will);
    if (this.#lacksRoom) this.#world.counts["wills that waited for room"] += 1;
  }

  /** Marks a client's waiting will as due. The will must be published before the client's next connection, even on a full disk. */
  #endWaitingOf(clientId: string): void {
    for (const [will, waiting] of this.#willsWaiting) {
      if (waiting.clientId !== clientId) continue;
      this.#willsWaiting.delete(will);
      (waiting.isSure ? this.#willsDue : this.#willsUnsure).push(will);
    }
  }
}
