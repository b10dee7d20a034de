/** The plan of a steady hour, and what is kept of it. Times named `…AtMs` are of the wall clock, which all processes share. */

export const KINDS = {
  pairs: "persistent MQTT pairs at QoS 1",
  streams: "event streams with a topic each",
  common: "event streams of one common topic",
  consumer: "a consumer with a pulling worker",
  visitors: "MQTT clients with a new id on each connection",
  sessions: "persistent sessions that disconnect and reconnect",
  resumers: "streams that resume with `Last-Event-ID`",
} as const;
export type Kind = keyof typeof KINDS;
export const KIND_NAMES = Object.keys(KINDS) as readonly Kind[];

export function byKind<Value>(make: (kind: Kind) => Value): Record<Kind, Value> {
  return Object.fromEntries(KIND_NAMES.map((kind) => [kind, make(kind)])) as Record<Kind, Value>;
}

export interface Size {
  /** Readers; for the consumer and the visitors, topics. */
  readonly count: number;
  /** Publishes a second. Each visitor makes one. */
  readonly rate: number;
}

export interface Plan {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly sampleSeconds: number;
  /** A client that leaves and returns is away for half of this time. A visitor's session outlives it by as much. */
  readonly cycleSeconds: number;
  readonly sizes: Readonly<Record<Kind, Size>>;
  readonly retentionMib: number;
  readonly fileMib: number;
  /** Random letters in each reading. They pack badly, so that a short run fills its store sooner. */
  readonly noiseBytes: number;
}

/** Milliseconds; null without a delivery. */
export interface Latency extends Readonly<Record<"p50" | "p99" | "p999" | "max", number | null>> {
  readonly deliveries: number;
}

export interface Span {
  readonly endAtMs: number;
  readonly ms: number;
}

/** Late deliveries whose waits overlap. The span is the longest of these waits. */
export interface Peak extends Span {
  readonly kinds: readonly Kind[];
  readonly deliveries: number;
}

/** A late timer of the load, or its full garbage collection. With little `runningMs`, the load was waiting for a processor. */
export interface Pause extends Span {
  readonly runningMs: number;
  readonly isCollection?: boolean;
}

/** A time in which the machine's host took `stolenMs` from one core. */
export interface Steal extends Span {
  readonly stolenMs: number;
}

export interface Stall extends Span {
  readonly cause: string;
  readonly during: readonly string[];
}

/** What the node's metrics say; null where a build lacks the series. */
export type Gauges = Readonly<
  Record<"heapMib" | "storeMib" | "packedMib" | "removed" | "lost" | "sessions" | "stalls", number | null>
>;

export interface Sample extends Gauges {
  /** Since the measured time began. */
  readonly second: number;
  readonly residentMib: number;
  readonly descriptors: number;
  readonly diskMib: number;
  /** Shares of a core since the last sample. */
  readonly core: number;
  readonly loadCore: number;
  readonly loadResidentMib: number;
  readonly latency: Readonly<Record<Kind, Latency>>;
}

export interface Outcome {
  /** Of the whole measured time. */
  readonly latency: Latency;
  /** "ok", or the faults. It covers the warm-up too. */
  readonly proof: string;
}

export interface Run {
  readonly commit: string;
  readonly machine: string;
  readonly nodeOptions: string;
  readonly plan: Plan;
  readonly beganAtMs: number;
  /** When the measured time began. */
  readonly first: Gauges;
  readonly samples: Sample[];
  readonly peaks: Peak[];
  readonly pauses: Pause[];
  readonly steals: Steal[];
  readonly stalls: Stall[];
  /** Full garbage collections of the node, with their marking. */
  readonly collections: Span[];
  /** Missing if the run broke off. */
  outcomes?: Readonly<Record<Kind, Outcome>>;
  failure?: string;
}

export const PEAK_MS = 100;
export const MIB = 1024 * 1024;
