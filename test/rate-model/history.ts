/** The record of one run, which the checks read when the run is over. */
import type { Clock } from "../../src/base/runtime/clock.ts";
import type { Device, Program, QoS } from "./program.ts";
import type { Trace } from "./trace.ts";

/** A point in a run. `step` orders the events that happen at the same time. */
export interface Moment {
  readonly ms: number;
  readonly step: number;
}

/** An application's message, which a device may send on several connections. */
export interface Message {
  readonly number: number;
  readonly qos: QoS;
  readonly packetId: number;
  readonly payloadBytes: number;
  readonly publishes: Publish[];
}

/** One PUBLISH packet, and what became of it. */
export interface Publish {
  readonly message: Message;
  readonly connection: ConnectionRecord;
  readonly isDup: boolean;
  readonly bodyBytes: number;
  readonly costMs: number;
  read?: Moment;
  /** Whether the server dropped it as soon as it read it. */
  isDroppedOnArrival?: boolean;
  submitted?: Moment;
  /** The error code with which its command failed. */
  failure?: string;
  /** Its position in the message store. */
  position?: number;
  /** When the server wrote its PUBACK or PUBREC, whether or not that reached the device. */
  acknowledged?: Moment & { readonly reason: number };
}

/** A packet that the server has to answer without waiting for the rate limit. */
export interface Request {
  readonly kind: "CONNECT" | "SUBSCRIBE" | "PINGREQ" | "PUBREC";
  readonly sent: Moment;
  answered?: Moment & { readonly reason: number };
}

export interface ConnectionRecord {
  readonly name: string;
  readonly device: Device;
  readonly clientId: string;
  readonly node: number;
  readonly begun: Moment;
  readonly publishes: Publish[];
  readonly requests: Request[];
  /** When the server refused a publish with `rate_limited`. */
  readonly refusals: Moment[];
  readonly wills: (Moment & { readonly position: number })[];
  lastSentMs: number;
  /** When and how the device ended the connection. */
  left?: Moment & { readonly how: string };
  opened?: Moment & { readonly session: number; readonly epoch: number };
  disconnectRead?: Moment;
  /** When the server submitted the queue ahead of a takeover. The connection goes on if the new CONNECT fails. */
  readonly flushes: Moment[];
  /** When the server learned that the connection is ending. */
  ending?: Moment;
  closed?: Moment & { readonly code: string };
  /** Whether one of its commands failed because the cluster had stalled for too long. */
  hasTimedOut?: boolean;
  /** The number of refusals and drops with the code `rate_limited` in the client's events. */
  notes: number;
}

export class History {
  readonly program: Program;
  /** The connections by their names, which the server takes for their addresses. */
  readonly connections = new Map<string, ConnectionRecord>();
  /** The value of the metric of dropped messages, by reason. */
  readonly dropped = new Map<string, number>();
  /** The client ids in the log's lines about `rate_limited`. */
  readonly logged = new Set<string>();
  readonly errors: string[] = [];
  shutdown?: Moment;
  readonly #clock: Clock;
  readonly #trace: Trace | undefined;
  #steps = 0;

  constructor(program: Program, clock: Clock, trace?: Trace) {
    this.program = program;
    this.#clock = clock;
    this.#trace = trace;
  }

  /** Returns the current moment, and adds the event to the trace. `number` is that of the message concerned. */
  note(subject: string, event: string, number?: number): Moment {
    const ms = this.#clock.monotonicMs();
    this.#trace?.add(ms, subject, event, number);
    return { ms, step: ++this.#steps };
  }

  /** Returns the time between two points, without the time in which the cluster was stalled. */
  workingMs(fromMs: number, toMs: number): number {
    return this.program.stalls.reduce(
      (ms, stall) => ms - Math.max(0, Math.min(toMs, stall.toMs) - Math.max(fromMs, stall.fromMs)),
      toMs - fromMs,
    );
  }
}
