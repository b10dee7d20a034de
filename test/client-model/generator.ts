/**
 * Generates a program from a seed. Each program turns on only a few features, because a program with all of
 * them would nearly always meet one of the rules' exceptions.
 */
import { seededRandom } from "../../load/lib/support.ts";
import {
  type CallStep,
  type NetworkFault,
  type Program,
  ROOM,
  type Step,
  type TokenFault,
} from "./program.ts";

const NETWORK_FAULTS: readonly NetworkFault["kind"][] = [
  "refused",
  "502",
  "502-stored",
  "429",
  "429",
  "busy",
  "slow",
  "slow",
  "late",
  "late",
  "hung",
  "lost-request",
  "slow-response",
  "hung-response",
  "lost-response",
];
/** More than any program sends. A fault that affects this many requests lasts for its whole period. */
const ALL = 1_000_000;

class Dice {
  readonly #next: () => number;

  constructor(seed: number) {
    this.#next = seededRandom(seed);
  }

  chance(probability: number): boolean {
    return this.#next() < probability;
  }

  below(limit: number): number {
    return Math.floor(this.#next() * limit);
  }

  pick<const Value>(values: readonly Value[]): Value {
    return values[this.below(values.length)] as Value;
  }

  /** Returns a function that gives one of `values` for some calls of a share of the programs. */
  feature<const Value>(share: number, values: readonly Value[]): () => Value | undefined {
    const probability = this.chance(share) ? this.pick([0.2, 0.4, 0.9]) : 0;
    return () => (this.chance(probability) ? this.pick(values) : undefined);
  }
}

type Setting = Omit<Program, "steps" | "networkFaults" | "tokenFaults">;

export function generate(seed: number): Program {
  const dice = new Dice(seed);
  const setting = settingOf(dice);
  const { isPage, credentials } = setting;
  const hasViews = credentials !== "fetch" && dice.chance(0.2);
  const hasOneUser = isPage || credentials === "fixed";
  const callers = hasOneUser && !hasViews ? 1 : dice.pick([1, 1, 2, 2, 3]);
  const topics = dice.pick([["a"], ["a"], ["a", "b"], ["a", "b", "c"]]);
  const hasTokenFunction = credentials === "function" || (hasViews && setting.viewToken === "function");
  const joins = credentials === "function" && !hasViews && dice.chance(0.12);
  const call = callMaker(dice, setting, joins ? [ROOM, "a"] : topics, callers, hasViews);

  const steps = timedCalls(dice, call);
  const lastMs = steps.at(-1)?.atMs ?? 0;
  const nearCall = (): number => dice.pick(steps).atMs + dice.pick([0, 1, 30, 300, 1_200, 4_000]);
  const add = (step: Step): void => void steps.push(step);
  if (joins) add({ atMs: dice.pick([0, nearCall()]), do: "join", caller: 0 });
  if (hasTokenFunction && dice.chance(0.25))
    add({ atMs: nearCall(), do: "renew", caller: dice.below(callers) });
  if (credentials !== "fixed" && !hasViews && !joins && dice.chance(0.15))
    add({
      atMs: nearCall(),
      do: "changeUser",
      caller: 0,
      revokes: credentials !== "fetch" && dice.chance(0.5),
    });
  else if (hasTokenFunction && dice.chance(0.25))
    add({ atMs: nearCall(), do: "expire", caller: dice.below(callers) });

  let leavesAtMs: number | undefined;
  if (isPage && dice.chance(0.65)) {
    const backAfterMs = dice.pick([undefined, undefined, undefined, 50, 3_000, 20_000]);
    leavesAtMs = backAfterMs === undefined ? lastMs + dice.pick([0, 1, 30, 300, 3_000]) : nearCall();
    const calls = Array.from({ length: dice.pick([0, 0, 1, 3]) }, call);
    add({ atMs: leavesAtMs, do: "pagehide", calls, isFirst: dice.chance(0.5), backAfterMs });
  } else if (dice.chance(0.3)) {
    leavesAtMs = lastMs + dice.pick([0, 1, 30, 300, 3_000]);
    add({ atMs: leavesAtMs, do: "close", timeoutMs: dice.pick([undefined, undefined, 0, 300, 5_000]) });
  }

  // The rule for leaving needs a healthy node, so most faults end when the program leaves.
  const healsAtMs = leavesAtMs !== undefined && dice.chance(0.8) ? leavesAtMs : Number.POSITIVE_INFINITY;
  const period = (endMs: number) => {
    const fromMs = dice.chance(0.5) ? 0 : dice.pick(steps).atMs;
    const toMs = Math.min(endMs, fromMs + dice.pick([100, 1_000, 4_000, 20_000, 20_000, 90_000]));
    return { fromMs, toMs, times: dice.pick([1, 1, 2, ALL, ALL]) };
  };
  const networkFaults = Array.from({ length: dice.pick([0, 1, 1, 1, 2, 3]) }, (): NetworkFault => {
    const kind = dice.pick(NETWORK_FAULTS);
    return {
      kind,
      ms: dice.pick(kind === "429" ? [1_000, 3_000] : [300, 900, 2_500, 8_000, 15_000]),
      caller: kind === "429" || dice.chance(0.2) ? dice.below(callers) : undefined,
      topic: dice.chance(0.2) ? dice.pick(topics) : undefined,
      ...period(healsAtMs),
    };
  });
  // An outage that ends just before a call leaves the earlier calls in a long backoff.
  if (dice.chance(0.1)) {
    const toMs = Math.min(healsAtMs, dice.pick([lastMs, lastMs, lastMs + 1_000]) - 800);
    const kind = dice.pick(["502", "refused"]);
    networkFaults.push({ kind, ms: 0, caller: undefined, topic: undefined, fromMs: 0, toMs, times: ALL });
  }
  const tokenFaultCount = hasTokenFunction || credentials === "fetch" ? dice.pick([0, 0, 0, 1, 1, 2]) : 0;
  const tokenFaults = Array.from(
    { length: tokenFaultCount },
    (): TokenFault => ({
      kind:
        credentials === "fetch"
          ? "failing"
          : dice.pick(["slow", "slow", "hung", "failing", "failing", "denied"]),
      ms: dice.pick([200, 900, 1_700, 2_500, 6_000]),
      caller: dice.below(callers),
      ...period(credentials === "fetch" ? healsAtMs : Number.POSITIVE_INFINITY),
    }),
  );
  return { ...setting, steps: steps.toSorted((a, b) => a.atMs - b.atMs), networkFaults, tokenFaults };
}

function settingOf(dice: Dice): Setting {
  const isPage = dice.chance(0.4);
  const browser = dice.pick(["chromium", "chromium", "firefox"] as const);
  const isCrossOrigin = isPage && dice.chance(0.5);
  // This draw is unused. Without it, the seeds of the regression tests would give other programs.
  dice.chance(0.5);
  return {
    isPage,
    browser,
    isCrossOrigin,
    nodeCount: dice.pick([1, 1, 3]),
    payloadBytesMax: dice.chance(0.03) ? 30_000 : 200,
    latencyMs: dice.pick([2, 2, 20, 20, 100, 750]),
    credentials: dice.pick(["fixed", "function", "function", "function", "function", "function", "fetch"]),
    tokenFormat: dice.pick(["jwt", "jwt", "opaque"]),
    isFresh: dice.chance(0.25),
    tokenMs: dice.pick([undefined, undefined, 0, 5]),
    viewToken: dice.pick(["string", "function"]),
    keepsViews: dice.chance(0.6),
  };
}

function callMaker(
  dice: Dice,
  { isPage, credentials, payloadBytesMax }: Setting,
  topics: readonly string[],
  callers: number,
  hasViews: boolean,
): () => CallStep {
  const method = dice.feature(0.3, ["publishBatch", "patch", "transaction"]);
  const ordered = dice.feature(0.35, [true, true, true, false]);
  const timeoutMs = dice.feature(0.4, [0, 400, 1_500, 3_000, 3_000, 10_000]);
  const abortAfterMs = dice.feature(0.12, [0, 10, 400, 3_000]);
  const key = dice.feature(0.25, ["new", "new", "new", "new", "used"]);
  const retain = dice.feature(0.3, [true]);
  const bytes = dice.feature(payloadBytesMax > 1_000 ? 1 : 0.12, [payloadBytesMax / 2, payloadBytesMax + 1]);
  const isMixed = dice.chance(0.4);
  return () => {
    const caller = dice.below(callers);
    const chosen = method() ?? "publish";
    const count = chosen === "transaction" ? 2 : 1;
    // A page and a fixed token have one user, so only a view can have another.
    const needsView = caller > 0 && (isPage || credentials === "fixed");
    return {
      do: "call",
      caller,
      method: chosen,
      topics: [...new Set(Array.from({ length: count }, () => dice.pick(topics)))],
      bytes: bytes() ?? 8,
      inView: hasViews && (needsView || !isMixed || dice.chance(0.5)),
      retain: retain() ?? false,
      key: key(),
      ordered: ordered(),
      timeoutMs: timeoutMs(),
      abortAfterMs: abortAfterMs(),
    };
  };
}

/** Returns a few calls with pauses between them, or rarely a long burst or a steady stream. */
function timedCalls(dice: Dice, call: () => CallStep): Step[] {
  const isLong = dice.chance(0.02);
  const gapsMs = isLong
    ? dice.pick([[0], [60]])
    : dice.pick([[0], [0, 0, 1, 30], [0, 0, 30, 300, 1_000], [0, 0, 300, 4_500, 21_000]]);
  let atMs = 0;
  return Array.from({ length: isLong ? 36 + dice.below(10) : 2 + dice.below(7) }, (_, nth) => {
    if (nth > 0) atMs += dice.pick(gapsMs);
    return { atMs, ...call() };
  });
}
