/** Compares a program's counts on the build under test (the candidate) with its counts on each release. */

export interface Count {
  readonly name: string;
  readonly value: number;
  readonly better: "more" | "fewer";
  /** The fraction of a release's value by which the candidate may be worse, for a count that varies. */
  readonly tolerance?: number;
  /** Allows the build under test to be worse than the named releases. It must still match all other releases. */
  readonly deliberate?: { readonly release: string | readonly string[]; readonly reason: string };
  /** The value that the candidate must reach, even if no release does. */
  readonly required?: number;
}

type Allowances = Pick<Count, "tolerance" | "deliberate" | "required">;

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

/** Judges one count of the build under test. `releases` has each release's value of the same count. */
export function judge(candidate: Count, releases: ReadonlyMap<string, number>): Verdict {
  const { value, better, tolerance = 0, deliberate, required } = candidate;
  if (required !== undefined && (better === "more" ? value < required : value > required))
    return { passes: false, text: `MUST BE ${required}` };
  const values = [value, ...releases.values()];
  // Fail if the count is missing, or is zero on every build. The program is then broken, and would otherwise always pass.
  if (values.some(Number.isNaN) || (better === "more" && values.every((each) => each === 0)))
    return { passes: false, text: "NOT MEASURED" };
  const isWorse = (old: number): boolean =>
    better === "more" ? value < old * (1 - tolerance) : value > old * (1 + tolerance);
  const betterReleases = [...releases].filter(([, old]) => isWorse(old)).map(([release]) => release);
  const declared = [deliberate?.release].flat();
  const undeclared = betterReleases.filter((release) => !declared.includes(release));
  if (undeclared.length > 0) return { passes: false, text: `WORSE than ${undeclared.join(", ")}` };
  if (deliberate !== undefined && betterReleases.length > 0)
    return { passes: true, text: "deliberate", reason: deliberate.reason };
  return { passes: true, text: "ok" };
}
