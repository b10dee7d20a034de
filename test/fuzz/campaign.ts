/**
 * Supervises the child process that fuzzes one target. If the process hangs or crashes on an input, even by a signal, that is
 * reported as a finding, and a new process continues with the corpus so far.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Finding, FuzzFigures } from "./fuzzer.ts";
import { Slate } from "./slate.ts";
import type { TargetPlace } from "./target.ts";
import type { Errand, Order, Report } from "./worker.ts";

export interface CampaignOptions {
  readonly place: TargetPlace;
  readonly inputs: number;
  /** The time limit. There is none by default. */
  readonly seconds?: number;
  readonly seed: number;
  readonly corpus: readonly Uint8Array[];
  /** An input that runs longer than this counts as a hang. The default of ten seconds is enough even on a busy machine. */
  readonly hangMs?: number;
  /** The campaign ends after this many crashed or hung processes, five by default. */
  readonly livesMax?: number;
  readonly onFinding: (finding: Finding) => void;
  readonly onProgress: (text: string) => void;
}

export interface CampaignResult {
  readonly figures: FuzzFigures;
  readonly branches: { readonly reached: number; readonly all: number };
  readonly findings: number;
  readonly seconds: number;
  /** Whether the run stopped early because too many processes crashed or hung. The figures are then the last ones reported. */
  readonly isCutShort: boolean;
  /** The minimized corpus, with the same coverage as all inputs. It is empty if the campaign was cut short. */
  readonly corpus: readonly Uint8Array[];
  readonly modules: readonly { readonly path: string; readonly reached: number; readonly all: number }[];
}

const HANG_MS = 10_000;
const LIVES_MAX = 5;
const WATCH_MS = 500;
/** The child's heap limit. An input that exceeds it is a finding. */
const HEAP_MAX_MIB = 512;
/** How many characters to keep from the end of the child's stderr. */
const LAST_WORDS_MAX = 4_096;
const PROGRESS_MS = 30_000;

/** The results that a child process has reported. */
type Told = Omit<CampaignResult, "findings" | "seconds" | "isCutShort">;

type Ending =
  | {
      readonly kind: "done";
      readonly result: Told;
      /** The time at which the last input was tried. Work after that does not count as fuzzing time. */
      readonly endedMs: number;
    }
  | {
      readonly kind: "lost";
      /** The results that the process reported before it crashed or hung. */
      readonly result: Told;
      readonly input: Buffer;
      readonly tried: number;
      readonly why: string;
      readonly lastWords: string;
    };

/** The results of a process that crashed or hung before its first report. */
const NOTHING_TOLD: Told = {
  figures: { inputs: 0, corpus: 0, longestMs: 0, memoryPeak: 0, allocationPeak: 0 },
  branches: { reached: 0, all: 0 },
  corpus: [],
  modules: [],
};

interface Life {
  readonly inputs: number;
  /** The number of earlier processes that crashed or hung. */
  readonly life: number;
  /** The directory for the process's temporary files. */
  readonly home: string;
  /** The corpus so far. Inputs that add coverage are appended to it. */
  readonly grown: Uint8Array[];
}

/** Fuzzes one target until all inputs have been tried, the time is up, or too many processes have crashed or hung. */
export async function runCampaign(options: CampaignOptions): Promise<CampaignResult> {
  using temporary = mkdtempDisposableSync(join(tmpdir(), "jangada-fuzz-"));
  const home = temporary.path;
  return await runLives(options, home);
}

async function runLives(options: CampaignOptions, home: string): Promise<CampaignResult> {
  const begunMs = performance.now();
  const { livesMax = LIVES_MAX, seconds: secondsMax = Number.POSITIVE_INFINITY } = options;
  const grown = [...options.corpus];
  const known = new Set<string>();
  let findings = 0;
  let tried = 0;
  const told = (finding: Finding): void => {
    findings += 1;
    options.onFinding(finding);
  };
  const toldOnce = (finding: Finding): void => {
    if (known.has(finding.what)) return;
    known.add(finding.what);
    told(finding);
  };
  let last = NOTHING_TOLD;
  const elapsedS = (): number => (performance.now() - begunMs) / 1_000;
  for (let life = 0; ; life += 1) {
    const [inputs, seconds] = [options.inputs - tried, secondsMax - elapsedS()];
    const ending = await runProcess(
      { ...options, seconds, onFinding: toldOnce },
      { inputs, life, home, grown },
    );
    // A process that died immediately reported nothing, so keep the previous results.
    if (ending.result !== NOTHING_TOLD) last = ending.result;
    if (ending.kind === "done") {
      tried += last.figures.inputs;
      const figures = { ...last.figures, inputs: tried };
      return { ...last, figures, findings, seconds: (ending.endedMs - begunMs) / 1_000, isCutShort: false };
    }
    tried += ending.tried;
    // Crashes are not deduplicated, because the same signal can have different causes.
    told({ input: ending.input, what: ending.why, stack: ending.lastWords });
    if (life + 1 < livesMax) continue;
    const figures = { ...last.figures, inputs: tried };
    return { ...last, figures, findings, seconds: elapsedS(), isCutShort: true, corpus: [] };
  }
}

function runProcess(
  { place, seed, onFinding, onProgress, seconds, hangMs = HANG_MS }: CampaignOptions & { seconds: number },
  { inputs, life, home, grown }: Life,
): Promise<Ending> {
  const slate = new Slate(join(home, "input"));
  const order: Order = { ...place, inputs, seconds, seed: seed + life * 1_000_003, slate: slate.path };
  const child = fork(new URL("./worker.ts", import.meta.url), {
    serialization: "advanced",
    stdio: ["ignore", "inherit", "pipe", "ipc"],
    execArgv: ["--no-warnings", `--max-old-space-size=${HEAP_MAX_MIB}`],
    // The child's temporary files are removed when the campaign ends.
    env: { ...process.env, TMPDIR: home },
  });
  let lastWords = "";
  child.stderr?.on("data", (text: Buffer) => {
    lastWords = `${lastWords}${text}`.slice(-LAST_WORDS_MAX);
  });
  const errand: Errand = { order, corpus: grown };
  child.send(errand);
  const heard = listen(child, grown, onFinding, onProgress);
  let hung = false;
  const stopWatching = watch(slate, hangMs, () => {
    hung = true;
    child.kill("SIGKILL");
  });
  return new Promise((resolve) => {
    // "close" fires after the child's last message and output.
    child.on("close", (code, signal) => {
      stopWatching();
      const last = slate.read();
      slate.close();
      const died = `the process died of ${signal ?? `an error, with exit code ${code}`}`;
      const why = hung ? `an input did not come back within ${hangMs} ms` : died;
      const { ending, result } = heard();
      resolve(ending ?? { kind: "lost", result, ...last, why, lastWords });
    });
  });
}

/** Records the child's reports. Returns a function that gives the results so far, and how the child ended if it has. */
function listen(
  child: ChildProcess,
  grown: Uint8Array[],
  onFinding: CampaignOptions["onFinding"],
  onProgress: CampaignOptions["onProgress"],
): () => { readonly ending: Ending | null; readonly result: Told } {
  let result: Told = NOTHING_TOLD;
  let ending: Ending | null = null;
  let toldMs = performance.now();
  let endedMs = toldMs;
  child.on("message", (report: Report) => {
    if (report.kind === "new") grown.push(report.input);
    else if (report.kind === "finding") onFinding({ ...report, input: Buffer.from(report.input) });
    else if (report.kind === "smallest") {
      result = { ...result, corpus: report.inputs, modules: report.modules };
    } else {
      const { figures, branches } = report;
      result = { ...result, figures, branches };
      if (report.kind === "done") {
        ending = { kind: "done", result, endedMs };
        return;
      }
      endedMs = performance.now();
      if (endedMs - toldMs < PROGRESS_MS) return;
      toldMs = endedMs;
      onProgress(
        `${figures.inputs} inputs, corpus ${figures.corpus}, branches ${branches.reached} of ${branches.all}`,
      );
    }
  });
  return () => ({ ending, result });
}

/** Calls `hung` when a single input has run for too long. */
function watch(slate: Slate, hangMs: number, hung: () => void): () => void {
  let last = -1;
  let sinceMs = performance.now();
  const timer = setInterval(() => {
    const now = slate.tried();
    if (now !== last) {
      last = now;
      sinceMs = performance.now();
    } else if (now > 0 && performance.now() - sinceMs > hangMs) hung();
  }, WATCH_MS);
  return () => clearInterval(timer);
}
