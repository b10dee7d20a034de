/**
 * The child process that fuzzes one target. It instruments the decoder, runs inputs, and reports to its parent. It writes each
 * input to a file first, so that the parent knows the input after a hang or a crash.
 */

import { setImmediate as turn } from "node:timers/promises";
import { Coverage } from "./coverage.ts";
import { Fuzzer, type FuzzFigures } from "./fuzzer.ts";
import { instrumentModules } from "./loader.ts";
import { Slate } from "./slate.ts";
import type { Target } from "./target.ts";

/** The process's options. */
export interface Order {
  readonly module: string;
  readonly covers: readonly string[];
  readonly inputs: number;
  /** The time limit, which applies even if inputs remain. */
  readonly seconds: number;
  readonly seed: number;
  /** The path of the file to which each input is written before it runs. */
  readonly slate: string;
}

/** The only message that the parent sends to this process. It says what to fuzz. */
export interface Errand {
  readonly order: Order;
  readonly corpus: readonly Uint8Array[];
}

/** A message to the parent. */
export type Report =
  | { readonly kind: "new"; readonly input: Uint8Array }
  | { readonly kind: "finding"; readonly input: Uint8Array; readonly what: string; readonly stack: string }
  | {
      readonly kind: "progress" | "done";
      readonly figures: FuzzFigures;
      readonly branches: { reached: number; all: number };
    }
  | {
      readonly kind: "smallest";
      readonly inputs: readonly Uint8Array[];
      readonly modules: Coverage["modules"];
    };

const PROGRESS_EVERY = 5_000;
const STACK_FRAMES = 4;

/** Reports the size of every Buffer allocation to `coverage`, so that the fuzzer can detect oversized ones. */
function watchAllocations(coverage: Coverage): void {
  for (const name of ["alloc", "allocUnsafe", "allocUnsafeSlow"] as const) {
    const original = Buffer[name].bind(Buffer) as (size: number, ...rest: never[]) => Buffer<ArrayBuffer>;
    Buffer[name] = (size: number, ...rest: never[]) => {
      coverage.allocated(size);
      return original(size, ...rest);
    };
  }
}

/** Resolves once the message is sent, because a process that exits drops its queued messages. */
function tell(report: Report): Promise<void> {
  return new Promise((resolve) => {
    if (process.send === undefined) resolve();
    else process.send(report, undefined, undefined, () => resolve());
  });
}

async function main({ order, corpus }: Errand): Promise<void> {
  const { module, covers, inputs, seconds, seed } = order;
  const endMs = performance.now() + seconds * 1_000;
  const coverage = new Coverage();
  coverage.install();
  instrumentModules(covers);
  const { target } = (await import(new URL(`./targets/${module}.ts`, import.meta.url).href)) as {
    target: Target;
  };
  watchAllocations(coverage);
  // Keep stack traces short, because most inputs are rejected with an error, and capturing the trace is the slowest part.
  Error.stackTraceLimit = STACK_FRAMES;
  const slate = Slate.on(order.slate);
  const fuzzer = new Fuzzer({
    target,
    seed,
    coverage,
    onInput: (input) => slate.write(input),
    onFinding: (finding) => void tell({ kind: "finding", ...finding }),
    onNew: (input) => void tell({ kind: "new", input }),
  });
  await fuzzer.take([Buffer.alloc(0), ...(await target.seeds()), ...corpus]);
  while (fuzzer.figures.inputs < inputs && performance.now() < endMs) {
    await fuzzer.run(Math.min(PROGRESS_EVERY, inputs - fuzzer.figures.inputs));
    void tell({ kind: "progress", figures: fuzzer.figures, branches: coverage.branches });
    // Yield to the event loop, or a synchronous decoder would keep this process from noticing that its parent is gone.
    await turn();
  }
  await tell({ kind: "smallest", inputs: fuzzer.smallest(), modules: coverage.modules });
  await tell({ kind: "done", figures: fuzzer.figures, branches: coverage.branches });
}

// Some decoders leave timers and listeners behind, so exit explicitly after the last report or when the parent is gone.
process.on("disconnect", () => process.exit(1));
process.once("message", (errand: Errand) => {
  void main(errand).then(() => process.disconnect?.());
});
