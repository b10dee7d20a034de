/**
 * The connection between an edge and its member, with TCP semantics: bytes arrive in order, in chunks of any size, and
 * wait while the network is partitioned or the reader is paused.
 */
import type { FeedSocket } from "../../../src/replica/feed/link.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

type Events = Parameters<FeedSocket["listen"]>[0];
type Process = Pick<Life, "id" | "scope">;

export class SimFeedLink {
  readonly setting: Setting;
  readonly chance: Chance;
  readonly atEdge: End;
  readonly atMember: End;
  /** Whether the link connects a worker to its own node, so that network faults do not affect it. */
  readonly isLocal: boolean;
  /** Until this time, only a few bytes at a time reach the edge. */
  slowUntilMs = 0;

  constructor(setting: Setting, chance: Chance, edge: Process, member: Process, isLocal: boolean) {
    this.setting = setting;
    this.chance = chance;
    this.isLocal = isLocal;
    this.atEdge = new End(this, edge, () => this.atMember);
    this.atMember = new End(this, member, () => this.atEdge);
  }

  /** Resets the connection: both ends see it close, and the bytes in flight are lost. */
  reset(): void {
    for (const end of [this.atEdge, this.atMember]) end.broken();
  }
}

class End implements FeedSocket {
  readonly process: Process;
  /** When set, everything that this end writes is dropped, as by a firewall that has forgotten the connection. */
  isMute = false;
  queuedBytes = 0;
  readonly #link: SimFeedLink;
  readonly #other: () => End;
  #events: Events | null = null;
  /** The buffers in flight. They are copied only on arrival, so that a writer that modifies them is detected. */
  #parts: Uint8Array[] = [];
  #isClosed = false;
  #isSending = false;
  #wasFull = false;

  constructor(link: SimFeedLink, process: Process, other: () => End) {
    this.#link = link;
    this.process = process;
    this.#other = other;
  }

  get isOpen(): boolean {
    return !this.#isClosed && this.process.scope.alive;
  }

  listen(events: Events): void {
    this.#events = events;
  }

  write(parts: readonly Uint8Array[]): void {
    if (!this.isOpen) return;
    const { world, profile } = this.#link.setting;
    this.#parts.push(...parts);
    for (const { byteLength } of parts) this.queuedBytes += byteLength;
    if (!this.#wasFull && this.queuedBytes >= profile.edges.queueBytesMax) {
      this.#wasFull = true;
      world.counts["links full"] += 1;
    }
    const { scope } = this.process;
    // A paused process must send nothing, even if a simulated client calls into it, so defer the sending until the pause ends.
    if (scope.pausedUntilMs > world.nowMs) world.after(0, () => this.#send(), scope);
    else this.#send();
  }

  /** Closes this end, as the operating system also does for a dead process. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#send();
  }

  broken(): void {
    this.isMute = true;
    const { world } = this.#link.setting;
    world.after(this.#delayMs(), () => this.#closed("the connection broke"), this.process.scope);
  }

  #closed(reason: string): void {
    this.#isClosed = true;
    this.#events?.onClose(reason);
  }

  #delayMs(): number {
    const { chance, isLocal, setting } = this.#link;
    return chance.around(isLocal ? 0.1 : setting.network.delayMs);
  }

  #send(delayMs = this.#delayMs()): void {
    if (this.#isSending) return;
    this.#isSending = true;
    this.#link.setting.world.after(delayMs, () => this.#arrive(), this.#other().process.scope);
  }

  #arrive(): void {
    const link = this.#link;
    const { world, network, profile } = link.setting;
    const other = this.#other();
    if (this.isMute || other.#isClosed) return;
    this.#isSending = false;
    const isCut = !link.isLocal && !network.isOpen(this.process.id, other.process.id);
    if (isCut || other.#events === null) this.#send(2 * profile.tickMs);
    else if (this.#parts.length === 0) {
      if (this.#isClosed) other.#closed("the connection was closed");
    } else {
      const isSlow = other === link.atEdge && !world.isCalm && world.nowMs < link.slowUntilMs;
      const bytes = this.#take(isSlow ? link.chance.whole(1, 60) : this.#pieceBytes());
      if (this.#parts.length > 0 || this.#isClosed) this.#send(isSlow ? 4 * profile.tickMs : undefined);
      other.#events.onData(bytes);
    }
  }

  #pieceBytes(): number {
    const { chance } = this.#link;
    return chance.of(0.1) ? chance.whole(1, this.queuedBytes) : this.queuedBytes;
  }

  #take(bytesMax: number): Buffer {
    const all = Buffer.concat(this.#parts);
    this.#parts = bytesMax < all.byteLength ? [all.subarray(bytesMax)] : [];
    this.queuedBytes = Math.max(0, all.byteLength - bytesMax);
    if (this.queuedBytes === 0 && this.#wasFull) {
      this.#wasFull = false;
      this.#link.setting.world.after(0, () => this.#events?.onDrain(), this.process.scope);
    }
    return all.subarray(0, bytesMax);
  }
}
