/** Statistics over many runs: seeds, simulated time, work done, faults by kind, and violations. */
import { FAULT_KINDS } from "../faults/fault-kind.ts";
import type { Size } from "../profile.ts";
import type { RunResult } from "../simulation.ts";

const MS_PER_HOUR = 3_600_000;

/** Named counters, summed over runs. */
class Sums {
  readonly #sums = new Map<string, number>();

  add(numbers: Readonly<Record<string, number>>): void {
    for (const [name, number] of Object.entries(numbers)) {
      this.#sums.set(name, (this.#sums.get(name) ?? 0) + number);
    }
  }

  /** Returns the counters in `names` first, in that order, and then the rest. */
  entries(names: readonly string[] = []): [string, number][] {
    const others = [...this.#sums.keys()].filter((name) => !names.includes(name));
    return [...names, ...others].flatMap((name) => {
      const sum = this.#sums.get(name);
      return sum === undefined ? [] : [[name, sum] as [string, number]];
    });
  }
}

/** The statistics of all runs with one cluster size. */
export class Figures {
  readonly nodes: Size;
  seeds = 0;
  violations = 0;
  simulatedMs = 0;
  /** The CPU time of all runs together. */
  cpuMs = 0;
  readonly #work = new Sums();
  readonly #faults = new Sums();

  constructor(nodes: Size) {
    this.nodes = nodes;
  }

  add({ violation, simulatedMs, counts, faults }: RunResult, cpuMs: number): void {
    this.seeds += 1;
    if (violation !== null) this.violations += 1;
    this.simulatedMs += simulatedMs;
    this.cpuMs += cpuMs;
    this.#work.add({ ...counts });
    this.#faults.add({ ...faults });
  }

  /** Formats a short summary for the terminal. */
  text(): string {
    const list = (entries: readonly [string, number][]): string =>
      entries.map(([name, count]) => `${name} ${count}`).join(", ");
    const { seeds, simulatedMs, cpuMs, violations } = this;
    const factor = round(simulatedMs / Math.max(1, cpuMs));
    return [
      `${this.nodes} nodes: seeds ${seeds}, simulated ${round(simulatedMs / MS_PER_HOUR)} h, ${factor} times real time on one core, violations ${violations}`,
      `  work: ${list(this.#work.entries())}`,
      `  faults: ${list(this.#faults.entries(FAULT_KINDS))}`,
    ].join("\n");
  }
}

function round(number: number): number {
  return Number(number.toPrecision(4));
}
