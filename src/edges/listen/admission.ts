/**
 * Lets a crowd of new connections in at a steady pace while messages flow, so that connected clients keep their latency. A client costs far more
 * than its first packet: a session, a backlog, acknowledgements, and memory that the garbage collector has to move. Without messages there is
 * no latency to keep, and connections enter as fast as they come.
 */
import { limits } from "../../limits.js";
import type { Cancel, Clock } from "../../runtime/clock.js";
import { type Crowd, crowdArrives, crowdIsIn } from "../../runtime/heap.js";
import type { SparingLog } from "../../runtime/sparing-log.js";
import { WaitingLine } from "./waiting-line.js";

/** Messages count as flowing for this long after the last one. */
const FLOWING_MS = 1_000;
/** Unused turns are saved up to this number, so that a few connections at once do not wait. */
const TURNS_MAX = 5;
/** The pace rises during a crowd's first seconds, in which the node also accepts all its sockets and compiles the code that serves them. */
const RISE_MS = 6_000;
const FIRST_SHARE = 1 / 8;
/** A line of this length makes the heap grow noticeably. */
const LONG_LINE = 100;
/** At the full pace. With the slow beginning that is about 10 s, after which some clients give up. */
const LONG_WAIT_SECONDS = 7;
const LONG_WAIT =
  "many MQTT clients wait to connect, so that connected ones keep their latency: a higher --admission-rate lets them in sooner";

export interface Admissions {
  readonly plain: Admission;
  readonly tls: Admission;
}

export interface AdmissionOptions {
  readonly clock: Clock;
  readonly log: SparingLog;
  /** The position of the newest message. */
  readonly head: () => number;
  readonly perSecond: number;
}

/** One for each port, so that a flood of handshakes does not keep local clients out. */
export function createAdmissions(options: AdmissionOptions): Admissions {
  return {
    plain: new Admission(options),
    tls: new Admission({ ...options, perSecond: options.perSecond * limits.tlsAdmissionShare }, "tls"),
  };
}

export class Admission {
  readonly #options: AdmissionOptions;
  readonly #crowd: Crowd;
  readonly #line: WaitingLine;
  #cancelStep: Cancel | null = null;
  #turns = TURNS_MAX;
  #earnedAtMs = 0;
  #crowdBeganMs = Number.NEGATIVE_INFINITY;
  /** When a connection last had to wait. */
  #crowdSeenMs = Number.NEGATIVE_INFINITY;
  #seenHead = 0;
  #flowsUntilMs = 0;

  constructor(options: AdmissionOptions, crowd: Crowd = "plain") {
    this.#options = options;
    this.#crowd = crowd;
    this.#line = new WaitingLine(options.clock);
  }

  /** True if a connection may enter at once, which uses up a turn. */
  takeTurn(): boolean {
    if (this.#cancelStep !== null) return false;
    this.#earn(this.#options.clock.monotonicMs());
    if (this.#turns < 1) return false;
    this.#turns -= 1;
    return true;
  }

  /** Calls `enter` in the connection's turn, which may be before this returns. */
  add(enter: () => void): Cancel {
    const { log, perSecond } = this.#options;
    const cancel = this.#line.add(enter);
    const waiting = this.#line.size;
    if (waiting > LONG_LINE) crowdArrives(this, this.#crowd);
    if (waiting > perSecond * LONG_WAIT_SECONDS) log.warn("admission", { waiting, perSecond }, LONG_WAIT);
    if (this.#cancelStep === null) this.#step();
    return cancel;
  }

  /** In a long line a slow handshake uses further turns: a slow or busy machine then keeps as much time for connected clients as a fast one. */
  charge(handshakeMs: number): void {
    if (this.#line.size > LONG_LINE) this.#turns -= Math.max(0, handshakeMs / limits.tlsAdmissionMs - 1);
  }

  /** A connection that ends soon gives its turn back. Clients that connect, publish and leave are no crowd, however many they are. */
  left(livedMs: number): void {
    if (livedMs > limits.briefConnectionMs) return;
    this.#turns += 1;
    if (this.#cancelStep === null) return;
    this.#cancelStep();
    this.#step();
  }

  /** Forgets the waiting connections. */
  stop(): void {
    this.#line.clear();
    crowdIsIn(this);
  }

  /** Lets one connection in, if there is a turn for it. */
  readonly #step = (): void => {
    const nowMs = this.#options.clock.monotonicMs();
    this.#earn(nowMs);
    const enter = this.#turns >= 1 ? this.#line.take() : undefined;
    if (enter !== undefined) this.#turns -= 1;
    if (this.#line.size > 0) this.#cancelStep = this.#stepAgain(nowMs);
    else {
      this.#cancelStep = null;
      crowdIsIn(this);
    }
    enter?.();
  };

  #earn(nowMs: number): void {
    const earned = (nowMs - this.#earnedAtMs) * this.#pace(nowMs);
    this.#earnedAtMs = nowMs;
    this.#turns = this.#isFlowing(nowMs) ? Math.min(TURNS_MAX, this.#turns + earned) : TURNS_MAX;
  }

  #stepAgain(nowMs: number): Cancel {
    const { clock } = this.#options;
    if (this.#turns >= 1) return clock.soon(this.#step);
    if (nowMs - this.#crowdSeenMs > RISE_MS) this.#crowdBeganMs = nowMs;
    this.#crowdSeenMs = nowMs;
    return clock.after(Math.ceil((1 - this.#turns) / this.#pace(nowMs)), this.#step);
  }

  /** In turns a millisecond. */
  #pace(nowMs: number): number {
    const share = Math.min(1, Math.max(FIRST_SHARE, (nowMs - this.#crowdBeganMs) / RISE_MS));
    return (share * this.#options.perSecond) / 1_000;
  }

  #isFlowing(nowMs: number): boolean {
    const head = this.#options.head();
    if (head !== this.#seenHead) this.#flowsUntilMs = nowMs + FLOWING_MS;
    this.#seenHead = head;
    return nowMs < this.#flowsUntilMs;
  }
}
