/** The plan and the recorded results of a one-hour run. Times named `…AtMs` are wall-clock times. */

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
  /** The number of subscribers. For the job consumer and the short-lived clients (`visitors`), it is the number of topics. */
  readonly count: number;
  /** The number of publishes per second. In the `visitors` load, each publish comes from a new, short-lived client. */
  readonly rate: number;
}

export interface Plan {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly sampleSeconds: number;
  /** The length of one disconnect-and-reconnect cycle, half of which is spent offline. Short-lived clients' sessions also last this long. */
  readonly cycleSeconds: number;
  readonly sizes: Readonly<Record<Kind, Size>>;
  readonly retentionMib: number;
  readonly fileMib: number;
  /** The number of random letters in each reading. They compress badly, so a short run fills its store sooner. */
  readonly noiseBytes: number;
}

/** Latencies in milliseconds, which are null if there was no delivery. */
export interface Latency extends Readonly<Record<"p50" | "p99" | "p999" | "max", number | null>> {
  readonly deliveries: number;
}

export interface Span {
  readonly endAtMs: number;
  readonly ms: number;
}

/** A latency peak: several late deliveries that overlap in time. Its start and end are those of the slowest delivery. */
export interface Peak extends Span {
  readonly kinds: readonly Kind[];
  readonly deliveries: number;
}

/** A pause of the load generator: a late timer or a full garbage collection. A low `runningMs` means that it waited for a CPU. */
export interface Pause extends Span {
  readonly runningMs: number;
  readonly isCollection?: boolean;
}

/** A period in which the hypervisor took `stolenMs` from one core. */
export interface Steal extends Span {
  readonly stolenMs: number;
}

export interface Stall extends Span {
  readonly cause: string;
  readonly during: readonly string[];
}

/** Values of the node's metrics, each null if the build lacks that metric. */
export type Gauges = Readonly<
  Record<"heapMib" | "storeMib" | "packedMib" | "removed" | "lost" | "sessions" | "stalls", number | null>
>;

export interface Sample extends Gauges {
  /** The seconds since the measurement began. */
  readonly second: number;
  readonly residentMib: number;
  readonly descriptors: number;
  readonly diskMib: number;
  /** The fraction of a core that the node used since the last sample. `loadCore` is the load generator's. */
  readonly core: number;
  readonly loadCore: number;
  readonly loadResidentMib: number;
  readonly latency: Readonly<Record<Kind, Latency>>;
}

export interface Outcome {
  /** The latency over the whole measurement. */
  readonly latency: Latency;
  /** The verdict: "ok", or a list of the faults. It also covers the warm-up. */
  readonly proof: string;
}

export interface Run {
  readonly commit: string;
  readonly machine: string;
  readonly nodeOptions: string;
  readonly plan: Plan;
  readonly beganAtMs: number;
  /** The metrics at the start of the measurement. */
  readonly first: Gauges;
  readonly samples: Sample[];
  readonly peaks: Peak[];
  readonly pauses: Pause[];
  readonly steals: Steal[];
  readonly stalls: Stall[];
  /** The node's full garbage collections, including their marking phase. */
  readonly collections: Span[];
  /** The result of each kind of load. It is missing if the run was aborted. */
  outcomes?: Readonly<Record<Kind, Outcome>>;
  failure?: string;
}

export const PEAK_MS = 100;
export const MIB = 1024 * 1024;
