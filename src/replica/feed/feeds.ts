/** The edges that one member feeds, and what is the same for all of them: new entries, the member's status, and the floors. */
import type { CommittedEntry } from "../../../cluster/state-machine.js";
import type { CallParams } from "../../../cluster/transport/transport.js";
import type { EdgeView } from "../broker.js";
import { Feed, type FeedEvents, type FeedSource } from "./feed.js";
import type { Answer, FeedSocket } from "./link.js";
import { entriesFrame, floorsFrame, type MemberStatus } from "./protocol.js";

/** Answers a question of an edge, whose name is `from`. */
export type EdgeQuestion = (params: CallParams, from: string) => Promise<Partial<Answer>>;

export interface FeedsOptions extends FeedSource {
  readonly nodeId: string;
  /** The cheap part of `status`. */
  readonly refuses: () => MemberStatus["refuses"];
  readonly spareBytes: () => number;
}

/** Keeps a frame far below the ceiling. */
const FLOOR_NUMBERS_MAX = 2 ** 17;

/** The edges hear of the room on the disk again when it has shrunk to this part. */
const STALE_ROOM_SHARE = 0.875;

export class Feeds {
  readonly #options: FeedsOptions;
  readonly #all = new Set<Feed>();
  readonly #byName = new Map<string, Feed>();
  readonly #questions = new Map<string, EdgeQuestion>();
  /** By topic id, as the edges were told; `null` without edges. */
  #floors: Map<number, number> | null = null;
  #refuses: MemberStatus["refuses"] = "nothing";
  /** The most that the disk has had to spare since a proposal last made the edges hear of it. */
  #spareBytes = 0;
  #isStopped = false;

  constructor(options: FeedsOptions) {
    this.#options = options;
  }

  /** Takes the connection of an edge, or of one of this node's workers. */
  attach(socket: FeedSocket, isWorker = false): void {
    if (this.#isStopped) socket.close();
    else this.#all.add(new Feed(this.#options, this.#events, socket, isWorker));
  }

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  list(): readonly EdgeView[] {
    const { nodeId: member } = this.#options;
    return [...this.#byName.values()].map(({ name, isWorker, facts, appliedIndex, lag, sinceMs }) => {
      const { version, mqtt, http, clients } = facts;
      return { name, member, isWorker, version, mqtt, http, clients, appliedIndex, lag, sinceMs };
    });
  }

  /** The newest behaviour that each edge knows. */
  behaviours(): readonly (readonly [name: string, behaviour: number])[] {
    return Array.from(this.#byName.values(), ({ name, behaviour }) => [name, behaviour]);
  }

  /** The lowest entry that an edge has yet to get; `null` for none. */
  neededFrom(): number | null {
    const lowest = Math.min(...Array.from(this.#byName.values(), (feed) => feed.neededFrom));
    return Number.isFinite(lowest) ? lowest : null;
  }

  /** Ends the connections that an edge or a worker still has in the state, without waiting for the leader to miss it. */
  end(name: string): void {
    const { replica, submit } = this.#options;
    const { incarnation } = replica.machine.origins.lastOf(name);
    if (incarnation !== 0) submit({ kind: "node-down", node: name, incarnation }, () => undefined);
  }

  /** Puts a question to an edge, which answers it with `Uplink.handle`. Rejects if there is no answer in time. */
  async ask(name: string, method: string, params: CallParams = {}, timeoutMs?: number): Promise<Answer> {
    const feed = this.#byName.get(name);
    if (feed === undefined) throw new Error(`${name} is no edge of this member`);
    return feed.link.call(method, params, timeoutMs);
  }

  /** Answers the edges' `Uplink.call`. Set before any edge is attached. */
  handle(method: string, answer: EdgeQuestion): void {
    this.#questions.set(method, answer);
  }

  /** See `ReplicaOptions.onEntries`. */
  applying(entries: readonly CommittedEntry[]): void {
    if (this.#byName.size === 0) return;
    const first = entries[0]?.index ?? 0;
    let parts: readonly Uint8Array[] | undefined;
    const frame = (): readonly Uint8Array[] => (parts ??= [entriesFrame(entries)]);
    for (const feed of this.#byName.values()) feed.offer(first, first + entries.length - 1, frame);
  }

  /** A snapshot has replaced the member's state and its messages. */
  restored(): void {
    for (const feed of this.#byName.values()) feed.catchUp();
    this.retained();
  }

  /** The leader has changed. */
  tellStatus(): void {
    for (const feed of this.#byName.values()) feed.tellStatus();
  }

  /** Tells the edges of the floors that a round of retention has moved. */
  retained(): void {
    if (this.#floors === null) return;
    const frames = framesOf(this.#updateFloors(this.#floors));
    if (frames.length > 0) for (const { link } of this.#byName.values()) link.write(frames);
  }

  /** The edges take another member. */
  stop(): void {
    this.#isStopped = true;
    for (const { link } of [...this.#all]) link.close("this member stops");
  }

  readonly #events: FeedEvents = {
    onWelcomed: (feed) => {
      const { name, link } = feed;
      const former = this.#byName.get(name);
      this.#byName.set(name, feed);
      former?.link.close("it has connected anew");
      for (const [method, answer] of this.#questions) link.handle(method, (params) => answer(params, name));
      if (!feed.isWorker) this.#options.logger.info({ name }, "an edge has connected");
    },
    floors: () => {
      if (this.#floors === null) {
        this.#floors = new Map();
        return framesOf(this.#updateFloors(this.#floors));
      }
      const numbers: number[] = [];
      for (const [id, floor] of this.#floors) numbers.push(id, floor);
      return framesOf(numbers);
    },
    // A flood can fill the disk between two beats.
    onProposal: () => {
      const before = this.#refuses;
      this.#refuses = this.#options.refuses();
      const spareBytes = Math.max(0, this.#options.spareBytes());
      const isNews = this.#refuses !== before || spareBytes < STALE_ROOM_SHARE * this.#spareBytes;
      if (isNews || spareBytes > this.#spareBytes) this.#spareBytes = spareBytes;
      if (isNews) this.tellStatus();
    },
    onLeaving: ({ name }) => this.end(name),
    onClosed: (feed, reason) => {
      const { name } = feed;
      this.#all.delete(feed);
      if (this.#byName.get(name) !== feed) return;
      this.#byName.delete(name);
      if (this.#byName.size === 0) this.#floors = null;
      if (!feed.isWorker) this.#options.logger.info({ name, reason }, "an edge has disconnected");
    },
  };

  /** Gives the ids and floors that have moved, in turns. It passes over all topics, so it builds nothing for the others. */
  #updateFloors(floors: Map<number, number>): readonly number[] {
    const { replica, store } = this.#options;
    const moved: number[] = [];
    const one = { ids: [0] };
    let trimmed = 0;
    for (const { id } of replica.machine.topics.all()) {
      one.ids[0] = id;
      // Without the holes, because an edge hides all messages below a floor.
      const floor = store.trimmedThrough(one, 0, 0);
      if (floor === 0) continue;
      trimmed += 1;
      if (floors.get(id) === floor) continue;
      floors.set(id, floor);
      moved.push(id, floor);
    }
    if (floors.size > trimmed)
      for (const id of floors.keys()) if (replica.machine.topics.byId(id) === undefined) floors.delete(id);
    return moved;
  }
}

function framesOf(numbers: readonly number[]): readonly Uint8Array[] {
  const frames: Uint8Array[] = [];
  for (let at = 0; at < numbers.length; at += FLOOR_NUMBERS_MAX)
    frames.push(floorsFrame(numbers.slice(at, at + FLOOR_NUMBERS_MAX)));
  return frames;
}
