/** Compares a program's counts on the build under test (the candidate) with its counts on the last release. */

export interface Count {
  readonly name: string;
  readonly value: number;
  readonly better: "more" | "fewer";
  /** The fraction of the release's value by which the candidate may be worse, for a count that varies. */
  readonly tolerance?: number;
  /** The reason why the candidate may be worse than the release. */
  readonly deliberate?: string;
  /** The value that the candidate must reach, even if the release does not. */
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

/** Judges one count of the build under test. `released` is the release's value of the same count. */
export function judge(candidate: Count, released: number): Verdict {
  const { value, better, tolerance = 0, deliberate, required } = candidate;
  if (required !== undefined && (better === "more" ? value < required : value > required))
    return { passes: false, text: `MUST BE ${required}` };
  const values = [value, released];
  // Fail if the count is missing, or is zero on both builds. The program is then broken, and would otherwise always pass.
  if (values.some(Number.isNaN) || (better === "more" && values.every((each) => each === 0)))
    return { passes: false, text: "NOT MEASURED" };
  const isWorse = better === "more" ? value < released * (1 - tolerance) : value > released * (1 + tolerance);
  if (!isWorse) return { passes: true, text: "ok" };
  if (deliberate === undefined) return { passes: false, text: "WORSE" };
  return { passes: true, text: "deliberate", reason: deliberate };
}
