/** Compares what a program has counted on the candidate with what it has counted on each release. */

export interface Count {
  readonly name: string;
  readonly value: number;
  readonly better: "more" | "fewer";
  /** The fraction of a release's value by which the candidate may be worse, for a count that varies. */
  readonly tolerance?: number;
  /** Allows the candidate to be worse than one release. All other releases still apply. */
  readonly deliberate?: { readonly release: string; readonly reason: string };
}

type Allowances = Pick<Count, "tolerance" | "deliberate">;

/** A count of something desirable, such as stored messages. */
export function good(name: string, value: number, allowances: Allowances = {}): Count {
  return { name, value, better: "more", ...allowances };
}

/** A count of something undesirable, such as refused calls. */
export function bad(name: string, value: number, allowances: Allowances = {}): Count {
  return { name, value, better: "fewer", ...allowances };
}

export interface Verdict {
  readonly passes: boolean;
  readonly text: string;
  /** Explains a deliberate difference. */
  readonly reason?: string;
}

/** Judges one of the candidate's counts. `releases` has each release's value of the same count. */
export function judge(candidate: Count, releases: ReadonlyMap<string, number>): Verdict {
  const { value, better, tolerance = 0, deliberate } = candidate;
  const values = [value, ...releases.values()];
  // A program that achieves nothing on any build is broken, and would otherwise pass for ever.
  if (values.some(Number.isNaN) || (better === "more" && values.every((each) => each === 0)))
    return { passes: false, text: "NOT MEASURED" };
  const isWorse = (old: number): boolean =>
    better === "more" ? value < old * (1 - tolerance) : value > old * (1 + tolerance);
  const betterReleases = [...releases].filter(([, old]) => isWorse(old)).map(([release]) => release);
  const undeclared = betterReleases.filter((release) => release !== deliberate?.release);
  if (undeclared.length > 0) return { passes: false, text: `WORSE than ${undeclared.join(", ")}` };
  if (deliberate !== undefined && betterReleases.length > 0)
    return { passes: true, text: "deliberate", reason: deliberate.reason };
  return { passes: true, text: "ok" };
}
