/** Reads what a member says about the cluster's health, and compares the members' diagnoses with the expected one. */

import { HttpConnection } from "../../lib/http-client.ts";
import type { Address } from "../../lib/server.ts";

export interface Problem {
  readonly kind: string;
  readonly severity: "warning" | "critical";
  readonly node: string | null;
  readonly subject: string;
  readonly cause: string;
  readonly remedy: string;
}

/** A member's response to GET /overview. A member that is still starting reports only why it is not ready. */
export type Diagnosis =
  | { readonly problems: readonly Problem[]; readonly failures: number | undefined }
  | { readonly starting: string }
  | { readonly error: string };

/** The diagnosis that is expected from a set of members that can reach each other. */
export interface Expected {
  /** The kinds of problem of which at least one must be listed. If this is empty, no problem may be listed. */
  readonly kinds: readonly string[];
  /** The node ids that the problem's `node` and `subject` fields must contain. */
  readonly about?: readonly number[];
  readonly isCritical?: boolean;
  /** The kinds of problem that would be a wrong diagnosis. */
  readonly never?: readonly string[];
  /** The expected value of `tolerance.failures`. If it is left out, the members only have to agree on the value. */
  readonly failures?: number;
  /** If set, the members must still be starting, and must give a reason that matches this pattern. */
  readonly starting?: RegExp;
}

const RESPONSE_TIMEOUT_MS = 10_000;

/** Sends one GET on a new connection. A failure becomes the status 0, with the error as its body. */
export async function get(address: Address, path: string): Promise<{ status: number; body: string }> {
  const connection = new HttpConnection(address, RESPONSE_TIMEOUT_MS);
  return connection
    .ask("GET", path)
    .catch((error: Error) => ({ status: 0, body: error.message }))
    .finally(() => connection.close());
}

export async function diagnosisAt(address: Address): Promise<Diagnosis> {
  const { status, body } = await get(address, `/overview?since=${Date.now()}`);
  if (status === 503 && body.includes('"not_ready"')) return { starting: JSON.parse(body).detail };
  if (status !== 200) return { error: `${status} ${body}` };
  const { problems, tolerance } = JSON.parse(body) as {
    problems: Problem[];
    tolerance?: { failures: number };
  };
  return { problems, failures: tolerance?.failures };
}

export function problemsOf(diagnosis: Diagnosis): readonly Problem[] {
  return "problems" in diagnosis ? diagnosis.problems : [];
}

/** Summarises a diagnosis as text: its problems, their nodes and the tolerated failures. Members agree if their summaries are equal. */
export function summaryOf(diagnosis: Diagnosis): string {
  if ("error" in diagnosis) return `no overview (${diagnosis.error})`;
  if ("starting" in diagnosis) return `not_ready (${diagnosis.starting})`;
  const names = diagnosis.problems.map(({ kind, node, subject }) => {
    // Leave out the node for `no_leader`, because each member names itself in that problem.
    const about = kind === "no_leader" ? [] : [node, subject].filter(Boolean);
    return about.length === 0 ? kind : `${kind}(${about.join(" ")})`;
  });
  return `${[...new Set(names)].sort().join(" ") || "no problem"}; tolerates ${diagnosis.failures}`;
}

function mismatchOf(diagnosis: Diagnosis, expected: Expected): string | null {
  const { kinds, about = [], isCritical = false, never = [], failures, starting } = expected;
  if (starting !== undefined)
    return "starting" in diagnosis && starting.test(diagnosis.starting) ? null : `a reason like ${starting}`;
  if (!("problems" in diagnosis)) return "an overview";
  const { problems } = diagnosis;
  const namesIt = ({ kind, node, subject, severity }: Problem): boolean =>
    kinds.includes(kind) &&
    about.every((id) => node === String(id) || subject === String(id)) &&
    (!isCritical || severity === "critical");
  if (kinds.length === 0 && problems.length > 0) return "no problem";
  if (kinds.length > 0 && !problems.some(namesIt))
    return `${isCritical ? "a critical " : ""}${kinds.join(" or ")}${about.length > 0 ? ` for ${about.join(" and ")}` : ""}`;
  if (problems.some(({ kind }) => never.includes(kind))) return `no ${never.join(" or ")}`;
  if (diagnosis.failures === undefined) return "a tolerance";
  return failures === undefined || diagnosis.failures === failures ? null : `a tolerance of ${failures}`;
}

/** Returns what is wrong with the diagnoses of members that reach each other. The diagnoses are keyed by member id. */
export function complaintsAbout(diagnoses: ReadonlyMap<number, Diagnosis>, expected: Expected): string[] {
  const wrong = [...diagnoses].flatMap(([id, diagnosis]) => {
    const wanted = mismatchOf(diagnosis, expected);
    return wanted === null ? [] : [`node ${id} says "${summaryOf(diagnosis)}", expected ${wanted}`];
  });
  if (wrong.length > 0 || new Set([...diagnoses.values()].map(summaryOf)).size <= 1) return wrong;
  const each = [...diagnoses].map(([id, diagnosis]) => `node ${id} says "${summaryOf(diagnosis)}"`);
  return [`the members disagree: ${each.join(", ")}`];
}

/** Compares `jangada_problems` in a scrape with the problems of the same member's overview. */
export function metricComplaint(metrics: string, problems: readonly Problem[]): string | null {
  const label = (line: string, name: string) => new RegExp(`[{,]${name}="([^"]*)"`).exec(line)?.[1];
  const listed = (names: readonly string[]): string => [...new Set(names)].sort().join(", ") || "nothing";
  const series = metrics.split("\n").filter((line) => /^jangada_problems\{.*\} [1-9]/.test(line));
  const found = listed(series.map((line) => `${label(line, "kind")} ${label(line, "severity")}`));
  const wanted = listed(problems.map(({ kind, severity }) => `${kind} ${severity}`));
  return found === wanted ? null : `jangada_problems has ${found}, but the overview has ${wanted}`;
}

/** Checks that `jangada doctor` prints every problem, and exits with 1 exactly if a problem is critical or the node is starting. */
export function doctorComplaint(code: number, output: string, diagnosis: Diagnosis): string | null {
  const problems = problemsOf(diagnosis);
  const wanted = Number("starting" in diagnosis || problems.some(({ severity }) => severity === "critical"));
  const bad = output.split("\n").filter((line) => line.startsWith("bad"));
  if (code !== wanted)
    return `doctor exits with ${code}, not ${wanted}, for "${summaryOf(diagnosis)}" ${bad}`;
  // The figures in a cause change from one request to the next, so the remedy identifies the problem.
  const missing = problems.find(({ remedy }) => !output.includes(remedy));
  return missing === undefined ? null : `doctor does not print ${missing.kind}`;
}
