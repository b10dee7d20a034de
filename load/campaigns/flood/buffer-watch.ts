/** Records the peaks of a member's buffers from its metrics, and of its resident memory from its cgroup. */
import { strict as assert } from "node:assert";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { HttpConnection } from "../../lib/http-client.ts";
import { delay } from "../../lib/support.ts";
import { PATIENCE_MS } from "../harness/campaign.ts";
import type { MemoryGroups } from "../harness/memory-groups.ts";

const MIB = 1024 * 1024;
/** A buffer counts as filled at this fraction of its limit. It grows in large steps, and is only sampled. */
const FILLED_RATIO = 0.7;
/** The name for the sum of all gauges in one scrape. */
export const TOGETHER = "together";
/** The queue of uncommitted commands has no fixed size. It is full while this gauge counts a client that waits. */
export const WRITE_QUEUE = "writers_waiting";
const SCRAPE_PAUSE_MS = 100;
const RESIDENT_PERIOD_MS = 10;

/** Returns, for each buffer's gauge, the MiB at which a small node refuses or delays work. */
function limitsOf(memoryMib: number): Record<string, number> {
  return {
    buffers_used_bytes: memoryMib / 8,
    buffers_upload_bytes: memoryMib / 8,
    buffers_response_bytes: memoryMib / 8,
    buffers_latest_bytes: memoryMib / 48,
    commands_pending_bytes: Math.max(6, memoryMib / 48),
  };
}

export class BufferWatch {
  readonly #limitsMib: Record<string, number>;
  readonly #peaksMib = new Map<string, number>();
  readonly #timer: NodeJS.Timeout;
  #hasWriterWaited = false;
  #isStopped = false;

  constructor(node: ClusterNode, groups: MemoryGroups, memoryMib: number) {
    this.#limitsMib = limitsOf(memoryMib);
    this.#timer = setInterval(
      () => this.#record("resident", groups.eachUsedMib[node.id - 1] ?? 0),
      RESIDENT_PERIOD_MS,
    );
    void this.#scrape(node);
  }

  summary(): string {
    const peaks = [...this.#peaksMib].filter(([, mib]) => mib >= 1).sort();
    return `peaks in MiB: ${peaks.map(([name, mib]) => `${name} ${mib.toFixed(1)}`).join(", ")}`;
  }

  /** Throws unless a gauge came close to its limit. The buffers `TOGETHER` must have reached the largest limit. */
  assertFilled(gauge: string): void {
    if (gauge === WRITE_QUEUE) {
      assert(this.#hasWriterWaited, "no writer had to wait for its turn");
      return;
    }
    const limitMib = this.#limitsMib[gauge];
    const wantedMib =
      limitMib === undefined ? Math.max(...Object.values(this.#limitsMib)) : FILLED_RATIO * limitMib;
    const peakMib = this.#peaksMib.get(gauge) ?? 0;
    assert(
      peakMib >= wantedMib,
      `${gauge} reached only ${peakMib.toFixed(1)} of ${wantedMib.toFixed(1)} MiB`,
    );
  }

  stop(): void {
    this.#isStopped = true;
    clearInterval(this.#timer);
  }

  async #scrape({ http }: ClusterNode): Promise<void> {
    // A new connection would wait behind those of the load, so all scrapes share one.
    const connection = new HttpConnection(http, PATIENCE_MS);
    while (!this.#isStopped) {
      // The campaign itself reports a member that has ended.
      const { body } = await connection.ask("GET", "/metrics").catch(() => ({ body: "" }));
      const mibOf = (name: string): number => Number(new RegExp(`^${name} (.*)`, "m").exec(body)?.[1]) / MIB;
      let togetherMib = 0;
      for (const gauge of Object.keys(this.#limitsMib)) {
        const mib = mibOf(`jangada_${gauge}`);
        this.#record(gauge, mib);
        togetherMib += mib;
      }
      this.#record(TOGETHER, togetherMib);
      this.#hasWriterWaited ||= mibOf(`jangada_${WRITE_QUEUE}`) > 0;
      this.#record("heap", mibOf("nodejs_heap_size_used_bytes"));
      await delay(SCRAPE_PAUSE_MS);
    }
    connection.close();
  }

  #record(name: string, mib: number): void {
    if (!Number.isNaN(mib)) this.#peaksMib.set(name, Math.max(mib, this.#peaksMib.get(name) ?? 0));
  }
}
