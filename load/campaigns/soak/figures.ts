/** The figures that the soak test samples, and how much each may grow. */

export const GAIN_MAX = {
  "live heap, MiB": 3,
  /**
   * V8 optimises a function only after many calls, so under this light load it still compiles about 0.2 MiB a
   * minute after a quarter of an hour. That is not a leak, and has its own limit so that it does not look like one.
   */
  "compiled code, MiB": 6,
  /** The log caches up to 32 MiB of its newest entries, so this figure rises and falls with compaction. */
  "buffers held, MiB": 16,
  "outside of the heap, MiB": 12,
  "timers and handles": 12,
  "series of metrics": 12,
  sessions: 20,
  /** Faults and floods delay most publishes, so only the fastest ones show whether the node itself gets slower. */
  "fastest publish, ms": 10,
  "state file, MiB": 8,
  descriptors: 8,
  sockets: 8,
  /** Disk usage moves in whole segments, so this allows one more for the log and one for the store. */
  "disk, MiB": 48,
  /** This limit is generous, because V8 collects late and the allocator keeps freed pages. Live memory has stricter limits above. */
  "rss, MiB": 128,
} as const;

export type Figure = keyof typeof GAIN_MAX;
export const FIGURES = Object.keys(GAIN_MAX) as readonly Figure[];

export interface Sample {
  readonly node: number;
  /** The seconds since the run began. */
  readonly atSeconds: number;
  /** The seconds since the node was started. */
  readonly ageSeconds: number;
  readonly values: Readonly<Partial<Record<Figure, number>>>;
}
